//! A replicated SQLite: its state machine. `main.rs` runs it as a node.

mod database;
mod sql;

pub use database::Database;
pub use sql::{Rows, Statement, Value};

#[cfg(doctest)]
#[doc = include_str!("../../../docs/embedding/on-disk.md")]
struct ManualDoctests;
