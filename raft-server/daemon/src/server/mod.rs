//! A whole node of the key-value server: its data on disk, its ports, its start and its shutdown.

mod cluster_mark;
mod console;
mod directory;
mod environment;
pub mod etcd_ids;
mod etcd_port;
mod failure;
mod gathering;
mod import;
mod insights;
mod joining;
mod left_behind;
mod member_list;
mod membership_watch;
mod moved_members;
mod open;
mod recordings;
mod recovered_log;
mod restore;
mod run;
mod snapshots;
mod start;
pub mod start_conditions;
pub mod superseded;
mod tcp_fallback;

pub use environment::{AdjustPort, Connect, Data, Environment};
pub use etcd_port::{check as check_etcd_files, check_certificate as check_etcd_certificate};
pub use failure::{open_failure, store_failure};
pub use gathering::{Gathering, Heard};
pub use import::{MemberData, import, import_member};
pub use joining::ask_for_members;
pub use member_list::{MembersOf, difference};
pub use open::{
    LOG_DIRECTORY, SNAPSHOT_DIRECTORY, STORE_DIRECTORY, check_data, check_formats,
    wait_until_closed,
};
pub use restore::{ClusterIdRule, open_saved, restore, term_floor, unusable};
pub use run::Server;
pub use start::{start, start_until_signal};
