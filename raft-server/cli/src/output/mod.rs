//! The results of requests about keys, leases and locks on stdout.

mod coordination;
mod json;
mod printer;
mod text;

pub(crate) use printer::{Printer, connect};
pub(crate) use raft_server_program::output::{Format, print_json, print_text, size, table};
