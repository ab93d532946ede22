//! Runs a cluster of `raft-server` processes while faults of many kinds happen at the same time, and checks
//! that no acknowledged write is lost, that the history of the clients is linearizable, that watches miss nothing,
//! and that leases end in time.
//!
//! The seed determines which faults happen and when. What the processes make of them also depends on the
//! machine: a run with the same seed is similar, not equal.
#![expect(clippy::print_stdout, reason = "the program prints what it does and finds")]

mod clients;
mod damage;
mod etcd;
mod faults;
mod history;
mod links;
mod nodes;
mod operators;
mod record;
mod recordings;
mod recovery;
mod registers;
mod report;
mod run;
mod schedule;
mod timeline;
mod verify;

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use clap::Parser;
use tokio::signal::unix::{SignalKind, signal};

use record::Call;
use run::{Data, Finished, Parameters};
use verify::{StoredVersions, Violation};

/// Runs a cluster under faults and verifies what its clients saw.
#[derive(Parser, Debug)]
struct Args {
    /// How long faults happen
    #[arg(long, default_value_t = 10.0)]
    minutes: f64,
    /// Determines the faults [default: random]
    #[arg(long)]
    seed: Option<u64>,
    /// Clients that write and read, each with one request at a time
    #[arg(long, default_value_t = 8)]
    clients: usize,
    /// Program of the nodes [default: raft-server beside this program]
    #[arg(long)]
    server: Option<PathBuf>,
    /// Program of the last release. Half of the nodes begin with it; they are upgraded and rolled back until node 1 is upgraded
    #[arg(long)]
    earlier: Option<PathBuf>,
    /// The nodes run a typed service, in place of the key-value server
    #[arg(long, conflicts_with_all = ["server", "earlier"])]
    typed: bool,
    /// File to which the calls of the clients are written, for another checker
    #[arg(long)]
    history: Option<PathBuf>,
}

fn main() -> anyhow::Result<ExitCode> {
    if std::env::args_os().nth(1).is_some_and(|it| it == "serve") {
        return Ok(registers::main());
    }
    let args = Args::parse();
    let server = if args.typed { Some(std::env::current_exe()?) } else { args.server };
    let seed = args.seed.unwrap_or_else(|| fastrand::u64(..));
    println!("chaos: --seed {seed} --minutes {} --clients {}", args.minutes, args.clients);
    let time = Duration::try_from_secs_f64(args.minutes * 60.0)?;
    let parameters = Parameters { seed, time, clients: args.clients, is_typed: args.typed };
    if let Some(earlier) = &args.earlier {
        anyhow::ensure!(earlier.is_file(), "--earlier {} is no file", earlier.display());
    }
    let temporary = tempfile::Builder::new().prefix("raft-chaos-").tempdir()?;

    let runtime = tokio::runtime::Runtime::new()?;
    let ended = runtime.block_on(async {
        tokio::select! {
            finished = run::run(parameters, server, args.earlier, temporary.path()) => finished.map(Some),
            interrupted = interruption() => interrupted.map(|()| None),
        }
    });
    // Ends the tasks that hold the cluster, and with it the processes.
    drop(runtime);
    let finished = match ended {
        Ok(Some(finished)) => finished,
        Ok(None) => {
            println!("interrupted");
            return Ok(ExitCode::FAILURE);
        }
        Err(error) => {
            let directory = temporary.keep();
            return Err(error.context(format!("the logs are in {}", directory.display())));
        }
    };

    args.history.iter().try_for_each(|path| history::write(&finished.calls, path))?;
    let mut violations = violations(&finished, time);
    match recordings::replay(&finished.recordings) {
        Ok(summary) => println!("{summary}"),
        Err(error) => violations.push(Violation::new(format!("the replay fails: {error:#}"))),
    }
    report::summary(&finished, &violations);
    if violations.is_empty() {
        return Ok(ExitCode::SUCCESS);
    }
    let directory = temporary.keep();
    report::details(&finished.calls, &violations, &directory)?;
    Ok(ExitCode::FAILURE)
}

/// Returns at SIGINT or SIGTERM.
async fn interruption() -> anyhow::Result<()> {
    let mut terminated = signal(SignalKind::terminate())?;
    tokio::select! {
        interrupted = tokio::signal::ctrl_c() => Ok(interrupted?),
        _ = terminated.recv() => Ok(()),
    }
}

/// Why the run has ended early, what the data of the members contradicts, and what is wrong with watches and leases.
fn violations(finished: &Finished, time: Duration) -> Vec<Violation> {
    let failure = finished.failure.iter().map(|error| Violation::new(format!("{error:#}")));
    let mut violations: Vec<Violation> = failure.collect();
    match &finished.data {
        Some(Data::Directories(all)) => violations.extend(of_directories(&finished.calls, all)),
        Some(Data::Versions(it)) => violations.extend(verify::violations(&finished.calls, it)),
        None => {}
    }
    violations.extend(finished.etcd.iter().flat_map(|etcd| etcd.violations(&finished.calls, time)));
    violations
}

fn of_directories(calls: &[Call], directories: &[PathBuf]) -> Vec<Violation> {
    let (mut violations, mut compared) = (Vec::new(), Vec::new());
    for directory in directories {
        match StoredVersions::read(directory) {
            // Members with equal data have the same violations.
            Ok((_, hash)) if compared.contains(&hash) => {}
            Ok((stored, hash)) => {
                violations.extend(verify::violations(calls, &stored));
                compared.push(hash);
            }
            Err(error) => {
                let text = format!("{} cannot be read: {error:#}", directory.display());
                violations.push(Violation::new(text));
            }
        }
    }
    if compared.len() > 1 {
        violations.push(Violation::new(format!("the data of the members differs: {compared:?}")));
    }
    violations
}
