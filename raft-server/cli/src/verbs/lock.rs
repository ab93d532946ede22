//! `lock` and `elect`.

use std::ffi::OsString;
use std::future::pending;
use std::pin::pin;
use std::time::Duration;

use bytes::Bytes;
use clap::Args;
use raft_server_client::{Client, Error, Lease, Lock};
use raft_server_operations::process::signals::Signals;
use raft_server_operations::terminal::printable::printable;
use raft_server_operations::terminal::stderr::note;
use raft_server_program::duration_args::seconds_or_time;
use raft_server_program::verbs::{ClusterArgs, Ended, VerbError};
use tokio::time::timeout;

use super::keys::bytes;
use super::leases::time_to_live;
use super::locked_child::run_while_held;
use crate::output::{Printer, connect};

/// The part of `--help` that documents the exit codes of these commands.
pub(crate) const HELP: &str = "\
COMMAND gets the variables RAFT_LOCK_KEY and RAFT_LOCK_REVISION; the revision is above that of
every earlier holder. It is killed, with its child processes, if the lock is lost or this process
is killed. Signals that end a process are passed on.

Exit codes:
   0  released after SIGTERM or SIGINT; with COMMAND, its exit code
   1  any other error
   2  invalid command line
   3  still held by another one after --wait, or stopped while waiting
   4  refused, or no node accepted the request in time
   6  lost while it was held
 127  COMMAND cannot be run";

/// How long a contender waits before it says so, and at least: an attempt takes a few requests.
const FIRST_ATTEMPT: Duration = Duration::from_secs(1);

#[derive(Args, Debug)]
pub(crate) struct LockArgs {
    /// The name of the lock
    name: OsString,
    #[command(flatten)]
    holding: Holding,
}

#[derive(Args, Debug)]
pub(crate) struct ElectArgs {
    /// The name of the election
    name: OsString,
    /// What others see while this one leads, such as its address
    #[arg(required_unless_present = "listen")]
    value: Option<OsString>,
    /// Take no part: print the leader, now and after each change
    #[arg(long, conflicts_with_all = ["value", "command", "wait", "ttl"])]
    listen: bool,
    #[command(flatten)]
    holding: Holding,
}

#[derive(Args, Debug)]
struct Holding {
    /// How long others wait if this process or its machine fails: seconds, or a time such as 1m
    #[arg(long, value_name = "TIME", default_value = "10s", value_parser = time_to_live)]
    ttl: Duration,
    /// Give up after this time, at least a second [default: never]
    #[arg(long, value_name = "TIME", value_parser = seconds_or_time)]
    wait: Option<Duration>,
    /// Run this command, and release afterwards [default: hold until SIGTERM or SIGINT]
    #[arg(last = true)]
    command: Vec<OsString>,
    #[command(flatten)]
    cluster: ClusterArgs,
}

pub(crate) async fn lock(args: LockArgs) -> Result<Ended, VerbError> {
    hold("the lock", (bytes(args.name), Bytes::new()), args.holding).await
}

pub(crate) async fn elect(args: ElectArgs) -> Result<Ended, VerbError> {
    let name = bytes(args.name);
    if let Some(value) = args.value {
        return hold("the leadership", (name, bytes(value)), args.holding).await;
    }
    let (client, printer) = connect(&args.holding.cluster)?;
    // An observer would wait for a cluster that cannot be reached.
    client.elected(&name).await?;
    let mut observer = client.observe(name);
    while printer.leader(observer.next().await?.as_ref()).map_err(VerbError::Print)? {}
    Ok(Ended::Done)
}

async fn hold(
    what: &'static str,
    contender: (Bytes, Bytes),
    holding: Holding,
) -> Result<Ended, VerbError> {
    let mut signals = Signals::install().map_err(VerbError::Runtime)?;
    let (client, printer) = connect(&holding.cluster)?;
    let lease = client.grant(holding.ttl).await?;
    let acquired = tokio::select! {
        acquired = acquire(what, &client, contender, (lease, holding.wait)) => acquired,
        _ = signals.next() => Ok(None),
    };
    let ended = match acquired {
        Ok(Some(lock)) => held(what, &lock, &holding.command, printer, &mut signals).await,
        Ok(None) => Ok(Ended::No),
        Err(error) => Err(error),
    };
    signals.exit_at_next();
    match client.revoke(lease.id).await {
        Ok(()) | Err(Error::NoSuchLease(_)) => {}
        Err(_) if matches!(ended, Err(VerbError::Lost { .. })) => {}
        Err(error) => note(format_args!(
            "{what} is released only when its lease expires: {}",
            printable(&error.to_string())
        )),
    }
    ended
}

/// `None` if the time to wait is over.
async fn acquire(
    what: &str,
    client: &Client,
    (name, value): (Bytes, Bytes),
    (lease, wait): (Lease, Option<Duration>),
) -> Result<Option<Lock>, VerbError> {
    let mut acquiring = pin!(client.campaign_with(&name, value, lease));
    if let Ok(acquired) = timeout(FIRST_ATTEMPT, &mut acquiring).await {
        return Ok(Some(acquired?));
    }
    let rest = wait.unwrap_or(Duration::MAX).saturating_sub(FIRST_ATTEMPT);
    let report = async {
        if let Some(first) = client.elected(&name).await.ok().and_then(|first| first.value) {
            let key = String::from_utf8_lossy(&first.key);
            note(format_args!("waiting for {what}, which the key `{}` has", printable(&key)));
        }
        pending().await
    };
    let acquired = tokio::select! {
        biased;
        acquired = timeout(rest, acquiring) => acquired.ok().transpose()?,
        never = report => never,
    };
    if acquired.is_none() {
        note(format_args!("{what} was not acquired in time"));
    }
    Ok(acquired)
}

async fn held(
    what: &'static str,
    lock: &Lock,
    command: &[OsString],
    printer: Printer,
    signals: &mut Signals,
) -> Result<Ended, VerbError> {
    if let [program, arguments @ ..] = command {
        return run_while_held(what, lock, (program, arguments), signals).await;
    }
    printer.held(lock).map_err(VerbError::Print)?;
    tokio::select! {
        biased;
        loss = lock.lost() => Err(VerbError::Lost { what, loss }),
        _ = signals.next() => Ok(Ended::Done),
    }
}
