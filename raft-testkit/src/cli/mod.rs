//! The command line of `raft-testkit`.

mod arguments;
mod commands;
mod error;
mod output;
mod rendering;
mod replay;
mod world;

pub(crate) use commands::run;
