//! The `raft-server` command.

mod cli;
mod config;
mod console;
mod data_dir;
#[cfg(test)]
mod document;
mod exit;
mod http;
mod identity;
mod node_log;
mod node_record;
mod overview;
mod ownership;
mod printable;
mod progress;
mod saved_text;
mod server;
mod signals;
mod start_conditions;
mod stderr;
mod supervisor;
mod telemetry;

use std::process::ExitCode;

use mimalloc::MiMalloc;

#[global_allocator]
static ALLOCATOR: MiMalloc = MiMalloc;

fn main() -> ExitCode {
    cli::run()
}
