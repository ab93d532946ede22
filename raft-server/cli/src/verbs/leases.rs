//! `lease`.

use std::time::Duration;

use clap::{Args, Subcommand};
use raft_server_operations::terminal::stderr::note;
use raft_server_program::duration_args::seconds_or_time;
use raft_server_program::verbs::{ClusterArgs, Ended, VerbError};
use raft_server_protocol::wire::LeaseId;

use crate::output::connect;

#[derive(Subcommand, Debug)]
pub(crate) enum LeaseCommand {
    /// Grant a lease; `put --lease` attaches keys to it
    Grant {
        /// How long it lasts without a renewal: seconds, or a time such as 5m; raised to at least 2s
        #[arg(value_name = "TTL", value_parser = time_to_live)]
        time_to_live: Duration,
        #[command(flatten)]
        cluster: ClusterArgs,
    },
    /// Renew a lease until this command is stopped; exit code 6 if the lease is lost
    KeepAlive {
        #[command(flatten)]
        lease: LeaseArgs,
        /// Renew it once, and end
        #[arg(long)]
        once: bool,
    },
    /// Show the time that a lease has left
    Show(LeaseArgs),
    /// End a lease and delete its keys
    Revoke(LeaseArgs),
    /// List the ids of all leases
    List(ClusterArgs),
}

#[derive(Args, Debug)]
pub(crate) struct LeaseArgs {
    /// The id of the lease
    #[arg(value_parser = lease_id)]
    id: LeaseId,
    #[command(flatten)]
    cluster: ClusterArgs,
}

pub(crate) async fn run(command: LeaseCommand) -> Result<Ended, VerbError> {
    let printed = match command {
        LeaseCommand::Grant { time_to_live, cluster } => {
            let (client, printer) = connect(&cluster)?;
            let lease = client.grant(time_to_live).await?;
            printer.lease(lease.id, lease.time_to_live)
        }
        LeaseCommand::KeepAlive { lease: LeaseArgs { id, cluster }, once } => {
            let (client, printer) = connect(&cluster)?;
            let lease = client.renew(id).await?;
            printer.lease(id, lease.time_to_live).map_err(VerbError::Print)?;
            if once {
                return Ok(Ended::Done);
            }
            note("renewing it until this command is stopped");
            let loss = client.keep_alive(lease).lost().await;
            return Err(VerbError::Lost { what: "the lease", loss });
        }
        LeaseCommand::Show(LeaseArgs { id, cluster }) => {
            let (client, printer) = connect(&cluster)?;
            printer.time_left(id, client.time_left(id).await?)
        }
        LeaseCommand::Revoke(LeaseArgs { id, cluster }) => {
            let (client, printer) = connect(&cluster)?;
            client.revoke(id).await?;
            printer.revoked(id)
        }
        LeaseCommand::List(cluster) => {
            let (client, printer) = connect(&cluster)?;
            printer.leases(&client.leases().await?)
        }
    };
    printed.map(|()| Ended::Done).map_err(VerbError::Print)
}

pub(super) fn lease_id(text: &str) -> Result<LeaseId, &'static str> {
    text.parse()
        .map_err(|_| "an id has up to 16 hexadecimal digits; `raft-server lease list` shows all")
}

pub(super) fn time_to_live(text: &str) -> Result<Duration, String> {
    let time = Some(seconds_or_time(text)?).filter(|time| !time.is_zero());
    let refusal = "a lease always expires, after 2 seconds at the earliest: write a time above 0";
    time.ok_or_else(|| refusal.to_owned())
}
