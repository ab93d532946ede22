//! The commands that send requests to a cluster.

pub mod admin;
mod backup_directory;
mod backup_source;
pub mod clients;
mod cluster;
mod cluster_args;
mod connection;
pub mod each_node;
mod earlier_releases;
mod etcd_ports;
mod hosts;
mod kept_backups;
mod log_level;
mod may_stop;
mod member_checks;
mod members;
mod outcome;
mod record;
mod repeat;
mod settings;
mod snapshot;
mod status_watch;
pub mod statuses;
mod top;
mod verb;

pub use cluster_args::ClusterArgs;
pub use connection::{ConnectionArgs, ConnectionError, ConnectionValues};
pub use etcd_ports::{EtcdAdmin, LoginArgs, Named, OpenEtcd, Pending};
pub(crate) use hosts::HostVerb;
pub(crate) use kept_backups::keep_backups;
pub(crate) use outcome::exit_codes;
pub use outcome::{EXIT_CODES, Ended, VerbError, exit_code};
pub use repeat::repeat;
pub(crate) use snapshot::{SaveArgs, save};
pub(crate) use verb::Verb;
