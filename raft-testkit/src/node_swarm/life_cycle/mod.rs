//! Random runs with an operator who makes mistakes.

mod advice;
mod backup;
mod beginnings;
mod clients;
mod directory;
mod duties;
mod failure;
mod histories;
mod ledger;
mod list;
mod operator;
mod programs;
mod records;
mod run;
mod runner;
mod site;

pub use failure::OperatorFailure;
pub(super) use run::run;
pub use runner::{OperatorStatistics, OperatorSwarm};
