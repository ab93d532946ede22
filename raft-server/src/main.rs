//! The `raft-server` command.

use std::process::ExitCode;

use raft_server_allocator::Allocator;

#[global_allocator]
static ALLOCATOR: Allocator = Allocator;

fn main() -> ExitCode {
    Allocator::start();
    raft_server_cli::run()
}
