//! The arguments of every command that sends requests to a cluster.

use clap::Args;
use raft_server_client::Client;

use super::clients;
use super::connection::ConnectionArgs;
use super::outcome::VerbError;
use crate::output::{Format, Printer};

/// The cluster, and the format of the result.
#[derive(Args, Debug)]
pub struct ClusterArgs {
    /// How to reach the cluster.
    #[command(flatten)]
    pub connection: ConnectionArgs,
    /// Output format
    #[arg(
        long,
        short,
        value_enum,
        default_value_t,
        value_name = "FORMAT",
        help_heading = "Output"
    )]
    pub output: Format,
}

impl ClusterArgs {
    /// A client of the cluster and a printer for its results.
    pub(crate) fn client(&self) -> Result<(Client, Printer), VerbError> {
        Ok((self.connection.connect()?, Printer::new(self.output)))
    }
}

impl ConnectionArgs {
    /// A client, which is closed when the command ends.
    pub fn connect(&self) -> Result<Client, VerbError> {
        Ok(clients::open(self.client_config()?)?)
    }
}
