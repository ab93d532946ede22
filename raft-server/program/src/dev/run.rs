//! Runs a development cluster until a signal arrives.

use std::os::unix::process::ExitStatusExt;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use raft_server_operations::process::exit::{Exit, Failure};
use raft_server_operations::process::signals::Signals;
use raft_server_operations::terminal::stderr::lines;

use super::cluster::DevCluster;
use super::directory::ClusterOptions;
use super::nodes::Ended;
use super::{demo, instructions};
use crate::output::show;

/// The time between the end of a killed node and its restart.
const RESTART_DELAY: Duration = Duration::from_secs(3);

/// The arguments of `dev`.
#[derive(Args, Debug)]
pub(crate) struct DevArgs {
    /// Number of nodes [default: 3, or the number in the directory]
    #[arg(long, value_name = "N")]
    nodes: Option<usize>,
    /// Make the last node of a new cluster a witness: it votes, but has no state and serves no client
    #[arg(long)]
    witness: bool,
    /// Directory for certificates, configurations, data and logs
    #[arg(long, value_name = "DIRECTORY", default_value = "raft-dev")]
    dir: PathBuf,
    /// First port; each node uses three consecutive ports [default: chosen by the system, once]
    #[arg(long, value_name = "PORT")]
    base_port: Option<u16>,
    /// Do not restart nodes that were killed
    #[arg(long)]
    no_restart: bool,
    /// First show that a write survives a crash of the leader
    #[arg(long, hide = crate::help::is_service())]
    demo: bool,
    /// Exit once the cluster is ready, after the demo if there is one
    #[arg(long)]
    exit: bool,
    #[arg(skip)]
    pub(crate) is_typed: bool,
}

/// Runs a cluster until SIGINT or SIGTERM.
pub(crate) fn run(args: &DevArgs) -> Result<(), Failure> {
    // The system ends a node together with the thread that started it, so there is one thread.
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(|error| {
            Failure::new(Exit::Failure, format!("cannot start the asynchronous runtime: {error}"))
        })?;
    runtime.block_on(async {
        let mut signals = Signals::install().map_err(|error| {
            Failure::new(Exit::Failure, format!("cannot handle signals: {error}"))
        })?;
        let options = ClusterOptions {
            nodes: args.nodes,
            has_witness: args.witness,
            base_port: args.base_port,
            is_typed: args.is_typed,
        };
        let mut cluster = DevCluster::start(&args.dir, options)?;
        let outcome = tokio::select! {
            outcome = supervise(&mut cluster, args) => outcome,
            signal = signals.next() => {
                show(&format!("{signal}: stopping all nodes"));
                Ok(())
            }
        };
        signals.exit_at_next();
        let directory = cluster.stop().await;
        show(&format!("all nodes have stopped; their data is in {}", directory.display()));
        outcome
    })
}

/// Waits until the cluster is ready, prints how to use it, and restarts nodes that are killed.
async fn supervise(cluster: &mut DevCluster, args: &DevArgs) -> Result<(), Failure> {
    let leader = cluster.ready().await?;
    show(&instructions::overview(cluster, leader));
    if let Some(warning) = cluster.little_space() {
        lines(format_args!("warning: {warning}"));
    }
    let leader = if args.demo && !args.is_typed { demo::run(cluster).await? } else { leader };
    if args.exit {
        show(&instructions::how_to_continue(cluster));
        return Ok(());
    }
    show(&instructions::next_commands(cluster, leader, !args.no_restart));
    loop {
        let ended = cluster.next_end().await;
        on_end(cluster, &ended, args).await?;
    }
}

/// Reports a node that has ended, and restarts it if it was killed. A node that stopped by itself
/// would stop again.
async fn on_end(cluster: &mut DevCluster, ended: &Ended, args: &DevArgs) -> Result<(), Failure> {
    let id = ended.id;
    let killed = ended.status.is_some_and(|status| status.signal().is_some());
    show(&cluster.end_report(ended));
    if killed && !args.no_restart {
        tokio::time::sleep(RESTART_DELAY).await;
        cluster.restart(id)?;
        show(&format!("node {id} is restarted"));
    }
    Ok(())
}
