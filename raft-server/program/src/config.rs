//! `raft-server config`: documentation of the configuration.

use clap::Subcommand;
use raft_server_operations::config::{ProgramKind, reference_for};
use raft_server_operations::process::exit::Failure;
use raft_server_protocol::program_name::PROGRAM;

use crate::output::print_text;

/// The commands on the configuration.
#[derive(Subcommand, Debug)]
pub(crate) enum ConfigCommand {
    /// Print the reference of all settings, in Markdown
    Reference,
}

/// Runs a command on the configuration.
pub(crate) fn run(command: &ConfigCommand, kind: ProgramKind) -> Result<(), Failure> {
    match command {
        ConfigCommand::Reference => print_text(PROGRAM.named_in(&reference_for(kind)).trim_end()),
    }
}
