//! Tests of the replicated SQLite.

mod kit;
mod nodes;
mod processes;
mod program;
mod service;
mod statements;
