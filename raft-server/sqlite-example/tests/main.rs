//! Tests of the replicated SQLite.

mod kit;
mod nodes;
mod processes;
mod service;
mod statements;
