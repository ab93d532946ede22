//! The commands that send requests to a cluster.

mod admin;
mod bench;
mod clients;
mod cluster;
mod cluster_args;
mod connection;
mod deletion;
mod each_node;
mod etcd_access;
mod etcd_port;
mod keys;
mod leases;
mod lock;
mod locked_child;
mod log_level;
mod member_checks;
mod members;
mod outcome;
mod record;
mod repeat;
mod settings;
mod snapshot;
mod status_watch;
mod statuses;
mod stdin;
mod top;
mod txn;
mod verb;
mod watch;

pub(crate) use bench::{BenchArgs, bench};
pub(crate) use outcome::EXIT_CODES;
pub(crate) use snapshot::{SaveArgs, save};
pub(crate) use verb::{Verb, exit_code};
