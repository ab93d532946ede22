//! A whole node: its data on disk, its ports, its start and its shutdown.

pub mod bootstrap_request;
mod cluster_mark;
mod console;
mod directory;
mod early_probes;
pub mod etcd_ids;
mod failure;
mod founding;
mod insights;
pub mod joining;
mod left_behind;
mod member_list;
mod membership_watch;
mod moved_members;
mod node_start;
mod open;
mod recordings;
mod recovered_log;
mod repair;
pub mod restore;
mod roles;
mod run;
mod snapshots;
mod start;
pub mod start_conditions;
pub(crate) mod tasks;
pub mod tcp_fallback;
mod witness;

pub use directory::{Directory, Prepared};
pub use early_probes::answer_probes;
pub use failure::{client_api_failure, names_missing_file, open_failure};
pub use founding::{bootstrap_warning, check_bootstrap, order_bootstrap};
pub use member_list::{MembersOf, difference};
pub use node_start::{Connect, load_certificate};
pub(crate) use open::TYPED_STORE;
pub use open::{
    LOG_DIRECTORY, SNAPSHOT_DIRECTORY, STORE_DIRECTORY, Storage, check_data, check_formats,
    new_record, wait_until_closed,
};
pub use repair::lacks_identity;
pub use run::Running;
pub use start::{OpenPorts, Surroundings, start, start_until_signal};
pub use witness::start_witness;
