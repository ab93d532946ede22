//! Runs the etcd port of `raft-server` with many watchers, and with a lease of many keys. Each step has three new
//! nodes on this machine, 256-byte values, and clients that are connected to the leader. Fails if a check fails.

mod lease;
mod ledger;
mod watchers;

use anyhow::ensure;
use bench_kit::Location;
use bench_kit::report::Report;
use clap::{Parser, ValueEnum};
use peers_bench::cluster::Cluster;
use tokio::task::LocalSet;

/// Runs the etcd port of raft-server with many watchers, and with a lease of many keys.
#[derive(Parser, Debug)]
struct Args {
    #[command(flatten)]
    location: Location,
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
    let (mut report, mut failed) = (Report::default(), Vec::new());
    for step in &args.steps {
        let mut setup = args.location.setup()?;
        setup.directory = setup.directory.map(|directory| directory.join(format!("{step:?}")));
        let cluster = Cluster::of_raft_server(setup, |_| ()).await?;
        let run = async {
            match step {
                Step::Watchers => watchers::run(args.watchers, &cluster, &mut report).await,
                Step::Expiry => {
                    lease::run(args.lease, lease::End::Expiry, &cluster, &mut report).await
                }
                Step::Revocation => {
                    lease::run(args.lease, lease::End::Revocation, &cluster, &mut report).await
                }
            }
        };
        let ended = LocalSet::new().run_until(run).await;
        failed.extend(ended.err().map(|error| format!("{step:?}: {error:#}")));
    }
    report.write("etcd-sizes", None)?;
    ensure!(failed.is_empty(), "these steps have failed:\n{}", failed.join("\n"));
    Ok(())
}
