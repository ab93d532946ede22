//! Random runs whose seed draws the deployment too, and in which every fault and every order applies to each.
//!
//! A `plan` has a `setup` and steps of some `kinds`. `programs` run on the machines of its `state`, and write what they do
//! into the `ledger` and the `facts`. `truth`, `progress`, `aftermath`, `disaster` and `stalled_repair` have the rules. A plan may
//! choose one of the other `runners` instead.

mod aftermath;
mod checked;
mod clients;
mod disaster;
mod engines;
mod facts;
mod faults;
mod founding;
mod holds;
mod kinds;
mod ledger;
mod managed;
mod orders;
mod own_nodes;
mod plan;
mod programs;
mod progress;
mod repairs;
mod run;
mod runner;
mod runners;
mod setup;
mod stalled_repair;
mod stand_ins;
mod state;
mod statistics;
mod truth;

pub(super) use self::own_nodes::AddedFaults;
pub use self::plan::WorldPlan;
pub use self::runner::{ShardSwarm, WorldFailure, WorldSwarm};
pub use self::setup::{Deployment, Runner};
pub use self::statistics::WorldStatistics;
