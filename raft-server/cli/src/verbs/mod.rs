//! The commands that are about keys, and the way to the etcd ports of a cluster.

mod bench;
mod deletion;
mod descendants;
mod etcd_access;
mod etcd_port;
mod keys;
mod leases;
mod lock;
pub(crate) mod lock_guard;
mod locked_child;
mod stdin;
mod txn;
mod verb;
mod watch;

pub(crate) use bench::{BenchArgs, bench};
pub(crate) use etcd_port::open as open_etcd;
pub(crate) use verb::Verb;
