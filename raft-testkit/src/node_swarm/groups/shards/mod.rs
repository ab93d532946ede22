//! Random runs of shards that split, merge and move.

mod aftermath;
mod checked;
mod earlier_cluster;
mod engines;
mod hosts;
mod requests;
mod run;

pub use run::ShardSwarm;
