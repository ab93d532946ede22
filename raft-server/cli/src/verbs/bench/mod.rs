//! `bench`: a load on a cluster that may be in production, and its measurement.

mod args;
mod error;
mod generator;
mod interrupts;
mod json;
mod key_space;
mod measurements;
mod observer;
mod plan;
mod report;
mod run;
mod text;
mod ticker;
mod verdict;

pub(crate) use args::BenchArgs;
pub(crate) use run::bench;
