//! Random runs of hosts of many groups.

mod aftermath;
mod faults;
mod full_disks;
mod group;
mod hosts;
mod run;
mod runner;
mod setup;
mod simulation;
mod statistics;

pub(super) use run::{Faults, run};
pub use runner::{GroupFailure, GroupSwarm};
pub use statistics::GroupStatistics;
