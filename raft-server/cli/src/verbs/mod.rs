//! The commands that send requests to a cluster.

mod bench;
mod clients;
mod cluster;
mod cluster_args;
mod connection;
mod deletion;
mod each_node;
mod guarded;
mod keys;
mod leases;
mod lock;
mod log_level;
mod member_checks;
mod members;
mod outcome;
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

pub(super) use bench::{BenchArgs, bench};
pub(super) use outcome::EXIT_CODES;
pub(super) use snapshot::{SaveArgs, save};
pub(super) use verb::{Verb, exit_code};
