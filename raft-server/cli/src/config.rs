//! `raft-server config`: documentation of the configuration.

use clap::Subcommand;
use raft_server_daemon::config::reference;
use raft_server_daemon::process::exit::Failure;

use crate::output::print_text;

/// The commands on the configuration.
#[derive(Subcommand, Debug)]
pub(crate) enum ConfigCommand {
    /// Print the reference of all settings, in Markdown
    Reference,
}

/// Runs a command on the configuration.
pub(crate) fn run(command: &ConfigCommand) -> Result<(), Failure> {
    match command {
        ConfigCommand::Reference => print_text(reference().trim_end()),
    }
}
