//! `raft-server check PATH...`: checks the files of several nodes and compares them, on any machine.

mod compare;
mod findings;
mod read;
mod report;

pub(crate) use read::etcd_host_warning;
pub(crate) use report::run;
