//! Runs the `raft-testkit` program.

use std::process::Command;

/// The program, without arguments.
pub(crate) fn program() -> Command {
    Command::new(env!("CARGO_BIN_EXE_raft-testkit"))
}
