//! Runs the etcd port of `raft-server` with many watchers, and with a lease of many keys. Each step has three new
//! nodes on this machine, 256-byte values, and clients that are connected to the leader. Fails if a check fails.

mod lease;
mod ledger;
mod watchers;

use std::path::PathBuf;
use std::process::Command;

use anyhow::ensure;
use clap::{Parser, ValueEnum};
use peers_bench::cluster::Cluster;
use tokio::task::LocalSet;

/// Runs the etcd port of raft-server with many watchers, and with a lease of many keys.
#[derive(Parser, Debug)]
struct Args {
    /// Program of the nodes
    #[arg(long)]
    server: PathBuf,
    /// Steps to run
    #[arg(long, value_delimiter = ',', default_value = "watchers,expiry")]
    steps: Vec<Step>,
    #[command(flatten, next_help_heading = "Watchers")]
    watchers: watchers::WatcherArgs,
    #[command(flatten, next_help_heading = "Expiry and revocation")]
    lease: lease::LeaseArgs,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Step {
    /// Many watchers on one node, and one that reads nothing until the writes have ended
    Watchers,
    /// A lease with many keys expires beside other writes
    Expiry,
    /// The same lease is revoked
    Revocation,
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> anyhow::Result<()> {
    let args = Args::parse();
    let mut failed = Vec::new();
    for step in &args.steps {
        let cluster = Cluster::of_raft_server(Command::new(&args.server)).await?;
        match LocalSet::new().run_until(run(*step, &args, &cluster)).await {
            Ok(()) => println!("  passed"),
            Err(error) => {
                println!("  FAILED: {error:#}");
                failed.push(step);
            }
        }
    }
    ensure!(failed.is_empty(), "these steps have failed: {failed:?}");
    Ok(())
}

async fn run(step: Step, args: &Args, cluster: &Cluster) -> anyhow::Result<()> {
    match step {
        Step::Watchers => watchers::run(args.watchers, cluster).await,
        Step::Expiry => lease::run(args.lease, lease::End::Expiry, cluster).await,
        Step::Revocation => lease::run(args.lease, lease::End::Revocation, cluster).await,
    }
}
