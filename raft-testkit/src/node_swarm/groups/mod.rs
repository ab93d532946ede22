//! Random runs of hosts of many groups.

mod aftermath;
mod faults;
mod full_disks;
mod group;
mod hosts;
mod run;
mod runner;
mod setup;
mod shards;
mod simulation;
mod snapshots;
mod statistics;

pub use runner::{GroupFailure, GroupSwarm};
pub use shards::ShardSwarm;
pub use statistics::GroupStatistics;
