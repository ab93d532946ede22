//! A whole node of the key-value server: its data on disk, its ports, its start and its shutdown.

mod certificates;
mod cluster_mark;
mod etcd_port;
mod failure;
mod import;
mod insights;
mod member_list;
mod membership_watch;
mod moved_members;
mod open;
mod recovered_log;
mod restore;
mod run;
mod snapshots;
mod start;

pub(crate) use failure::{open_failure, store_failure};
pub(crate) use import::import;
pub(crate) use member_list::{MembersOf, difference};
pub(crate) use open::{
    LOG_DIRECTORY, SNAPSHOT_DIRECTORY, STORE_DIRECTORY, check_data, check_formats,
    wait_until_closed,
};
pub(crate) use restore::{ClusterIdRule, open_saved, restore, unusable};
pub(crate) use start::start;
