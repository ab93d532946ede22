//! `raft-server import --from`: keeps a new cluster in step with its source, compares the two, and cuts over.
//!
//! Both sides are reached through etcd's API. All progress is in the store of the new cluster, which ignores a step
//! that it has applied. So a command may be repeated, and several may run.

mod args;
mod client;
mod closing;
mod compare;
mod copy;
mod cut_over;
mod endpoints;
mod fault;
mod keeper;
mod lag;
mod leases;
mod responses;
mod revisions;
mod run;
mod sides;
mod stalls;
mod users;

pub(crate) use args::SidesArgs;
pub(crate) use endpoints::{Endpoints, Url};
pub(crate) use run::{Task, run};
