//! The second kind of host of a cluster: whole nodes, with their driver, their threads and their snapshots.
//!
//! Such a node executes the effects of its core itself. The cluster observes each step, checks and records it as
//! one of its own, and keeps a copy of the state in its `SimNode`. So selectors, conditions, expectations and
//! reports are the same for both kinds.

mod faults;
mod futures;
mod links;
mod options;
mod processes;
mod requests;
mod steps;
mod transfers;

pub use self::futures::Spawned;
