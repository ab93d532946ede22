//! `raft-server serve`: runs one node in the foreground.

use std::os::unix::process::CommandExt;
use std::process::Command;

use clap::Args;
use raft_server_node::{NodeHandle, allow_inline_polls};
use raft_server_operations::config::Config;
use raft_server_operations::data::ownership::KeptOwner;
use raft_server_operations::process::exit::{Exit, Failure};
use raft_server_operations::process::signals::Signals;
use raft_server_operations::process::supervisor::{self, Readiness};
use raft_server_operations::server::{Storage, Surroundings, start_conditions};
use raft_server_operations::{server, telemetry};
use rustix::process::{Pid, getppid};
#[cfg(target_os = "linux")]
use rustix::thread::disable_transparent_huge_pages;

use crate::config_args::ConfigArgs;
use crate::product::Product;

/// The name by which log filters select this file.
const TARGET: &str = "raft_server::cli::serve";

/// The arguments of `serve`.
#[derive(Args, Debug)]
pub(crate) struct ServeArgs {
    #[command(flatten)]
    config: ConfigArgs,
    /// Shut down when the parent process, which has this id, exits
    #[arg(long, hide = true, value_name = "PID")]
    exit_with_parent: Option<i32>,
}

/// Runs a node until it stops or receives a signal.
pub(crate) fn run<P: Product>(product: P, args: ServeArgs) -> Result<(), Failure> {
    if let Some(parent) = args.exit_with_parent {
        exit_with(parent)?;
    }
    let (config, warnings) = args.config.load(P::Storage::KIND)?;
    run_node(
        product,
        config,
        Readiness::PortsOpen,
        warnings.iter().map(ToString::to_string),
        |_| std::future::pending(),
    )
}

/// Starts the log with these warnings, and runs the node of a configuration until a signal or its `end`.
pub fn run_node<End: Future<Output = ()>>(
    product: impl Product,
    config: Config,
    readiness: Readiness,
    warnings: impl Iterator<Item = String>,
    end: impl FnOnce(NodeHandle) -> End,
) -> Result<(), Failure> {
    let around = Surroundings { log_level: Some(telemetry::start(&config)), ..<_>::default() };
    let logs_to_stderr = telemetry::logs_to_stderr(&config);
    if readiness == Readiness::Serving {
        tracing::info!(
            target: TARGET,
            member = %config.services.name,
            "snapshot-catchup-entries" = config.raft.compaction.kept_entries_max,
            "starting in the place of etcd"
        );
    }
    for warning in warnings {
        tracing::warn!(target: TARGET, "{warning}");
    }
    // The allocator acquires and returns memory all the time. The kernel clears a huge page as a whole,
    // and every request of that thread waits meanwhile.
    #[cfg(target_os = "linux")]
    if let Err(error) = disable_transparent_huge_pages(true) {
        tracing::debug!(target: TARGET, %error, "huge pages remain enabled");
    }
    start_conditions::raise_open_files();
    if let Some(warning) = start_conditions::few_open_files() {
        tracing::warn!(target: TARGET, "{warning}");
    }
    let (grace, data_dir) = (config.shutdown_grace, config.data_dir.clone());
    // Dropped after the stores are closed.
    let mut kept = KeptOwner::of(&data_dir);
    let runtime = allow_inline_polls(&mut tokio::runtime::Builder::new_multi_thread())
        .worker_threads(config.runtime_threads)
        .enable_all()
        .build()
        .map_err(|error| {
            Failure::new(Exit::Failure, format!("cannot start the asynchronous runtime: {error}"))
        })?;
    let outcome = runtime.block_on(async {
        let mut signals = Signals::install().map_err(|error| {
            Failure::new(Exit::Failure, format!("cannot handle signals: {error}"))
        })?;
        let starting = server::start_until_signal(product.start(config, around), &mut signals);
        match supervisor::while_starting(starting).await? {
            Some(server) => {
                let end = end(server.node.clone());
                server.run_until(signals, readiness, end).await
            }
            None => Ok(()),
        }
    });
    // Tasks and blocking reads keep the stores open, here and on the threads of the handshakes.
    runtime.shutdown_timeout(grace);
    server::wait_until_closed(&data_dir, grace);
    if outcome.as_ref().is_err_and(Failure::is_directory_change) {
        kept.abandon();
    }
    if let (Err(failure), false) = (&outcome, logs_to_stderr) {
        tracing::error!(target: TARGET, "{failure}");
    }
    if let Some(failure) = outcome.as_ref().err().filter(|it| it.needs_restart()) {
        drop(kept);
        tracing::warn!(target: TARGET, "restarting: {failure}");
        tracing::error!(target: TARGET, error = %restart(), "the program cannot restart itself: start it again");
    }
    outcome
}

/// Replaces the process by a new one with the same id and arguments, so that no supervisor is needed. Returns only if it fails.
///
/// It is no first start, so it has no `bootstrap`. The variable overrides the key, and the flag would override the variable.
fn restart() -> std::io::Error {
    let mut arguments = std::env::args_os();
    // After an upgrade of the package, the file of this process has no name. Linux still has it.
    let named = std::env::current_exe().ok().filter(|it| it.exists());
    let mut program = Command::new(named.unwrap_or_else(|| "/proc/self/exe".into()));
    program.arg0(arguments.next().unwrap_or_default());
    program.args(arguments.filter(|it| it != "--bootstrap" && it != "--bootstrap=true"));
    program.env("RAFT_SERVER_BOOTSTRAP", "false").exec()
}

/// Requests SIGTERM for this process when its parent exits, which only Linux can do. The parent may have exited already.
fn exit_with(parent: i32) -> Result<(), Failure> {
    #[cfg(target_os = "linux")]
    rustix::process::set_parent_process_death_signal(Some(rustix::process::Signal::TERM)).map_err(
        |error| Failure::new(Exit::Failure, format!("cannot watch the parent: {error}")),
    )?;
    if getppid() == Pid::from_raw(parent) {
        Ok(())
    } else {
        Err(Failure::new(Exit::Failure, "the process that started this node has exited"))
    }
}
