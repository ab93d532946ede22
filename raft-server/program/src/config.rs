//! `raft-server config`: documentation of the configuration.

use clap::Subcommand;
use raft_server_operations::config::{reference_for, table_reference};
use raft_server_operations::process::exit::Failure;
use raft_server_operations::server::Storage;
use raft_server_protocol::program_name::PROGRAM;

use crate::output::print_text;
use crate::product::Product;

/// The commands on the configuration.
#[derive(Subcommand, Debug)]
pub(crate) enum ConfigCommand {
    /// Print the reference of all settings, in Markdown
    Reference,
}

/// Runs a command on the configuration.
pub(crate) fn run<P: Product>(command: &ConfigCommand, product: &P) -> Result<(), Failure> {
    match command {
        ConfigCommand::Reference => {
            let mut text = PROGRAM.named_in(&reference_for(P::Storage::KIND));
            text.extend(product.own_settings().map(table_reference));
            print_text(text.trim_end())
        }
    }
}
