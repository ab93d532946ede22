//! Random runs with an operator who makes mistakes.

mod advice;
mod beginnings;
mod clients;
mod directory;
mod duties;
mod histories;
mod ledger;
mod list;
mod operator;
mod programs;
mod run;
mod runner;
mod site;

pub use runner::{OperatorFailure, OperatorStatistics, OperatorSwarm};
