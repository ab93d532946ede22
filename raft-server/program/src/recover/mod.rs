//! `raft-server recover`: a cluster that has lost its quorum for good continues with the survivors.
//!
//! It works on the data directory of a stopped node. Without `--apply` it changes nothing: it prints
//! a report of the directory and a plan with what may be lost. Both come from [`raft_server_node::recovery`].

mod alone;
mod args;
mod inspect;
mod report;
mod text;

pub use alone::continue_alone;
pub(crate) use args::{RecoverArgs, run};
