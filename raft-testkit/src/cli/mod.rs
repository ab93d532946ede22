//! The command line of `raft-testkit`.

mod arguments;
mod commands;
mod error;
mod output;
mod rendering;
mod replay;

pub(crate) use commands::run;
