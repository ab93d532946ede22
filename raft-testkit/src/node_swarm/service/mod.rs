//! Random runs of a user's service ([`crate::service`]), on the machines and with the faults of all random runs.
//!
//! `test` takes the user's types, and turns them into a `Subject` that works on bytes. A `run` carries out a `Plan`, and
//! writes what replicas and clients see into a `Ledger`. The checks read only that ledger.

mod causes;
mod clients;
mod comparison;
mod deployment;
mod disruption;
mod endpoints;
mod fencing;
mod finding;
mod followers;
mod generator;
mod history;
mod invariants;
mod ledger;
mod linearizability;
mod panics;
mod plan;
mod processes;
mod proposals;
mod release;
mod replica;
mod report;
mod run;
mod runner;
mod search;
mod shrink;
mod standalone;
mod subject;
mod test;
mod time_rules;
mod types;

pub use self::endpoints::Endpoints;
pub use self::invariants::State;
pub use self::report::ServiceFailure;
pub use self::test::ServiceTest;
pub use self::types::{Request, Testable};
