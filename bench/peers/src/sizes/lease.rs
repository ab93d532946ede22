//! A lease with many keys ends beside other writes.

use std::cell::{Cell, RefCell};
use std::convert::Infallible;
use std::num::NonZero;
use std::rc::Rc;
use std::time::Duration;

use anyhow::{Context, ensure};
use peers_bench::client::{Connection, OPERATIONS_MAX};
use peers_bench::cluster::Cluster;
use peers_bench::latencies::Latencies;
use peers_bench::messages::{Put, Range};
use peers_bench::pace::Pace;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until, timeout};

const LEASE: i64 = 1;
const TTL: Duration = Duration::from_secs(10);
/// The prefixes of the keys of the lease, and of the other writes.
const LEASED: &str = "leased";
const OTHER: &str = "other";
/// Transactions at a time that attach the keys.
const FILLERS: usize = 4;
const END_TIME_MAX: Duration = Duration::from_secs(600);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

#[derive(clap::Args, Clone, Copy, Debug)]
pub(crate) struct LeaseArgs {
    /// Keys of the lease
    #[arg(long, default_value = "1000000")]
    keys: NonZero<usize>,
    /// Other writes a second
    #[arg(long, default_value = "200")]
    writes_per_second: NonZero<usize>,
    /// Bound on the p99 of those writes while the lease ends
    #[arg(long, default_value_t = 100.0)]
    p99_ms_max: f64,
    /// Bound on the longest of them
    #[arg(long, default_value_t = 1000.0)]
    wait_ms_max: f64,
}

/// How the lease ends.
#[derive(Clone, Copy, Debug)]
pub(crate) enum End {
    Expiry,
    Revocation,
}

pub(crate) async fn run(args: LeaseArgs, end: End, cluster: &Cluster) -> anyhow::Result<()> {
    let (keys, rate) = (args.keys.get(), args.writes_per_second);
    println!("{end:?} of a lease with {keys} keys, beside {rate} writes a second");
    let (holder, writer) = (cluster.leader().connect().await?, cluster.leader().connect().await?);
    holder.grant(LEASE, TTL.as_secs()).await?;
    tokio::select! {
        failed = keep_alive(&holder) => match failed? {},
        filled = fill(&writer, keys) => filled?,
    }
    // The writes begin half of the time of the lease before it ends.
    let renewed = Instant::now();
    holder.keep_alive(LEASE).await?;
    let pace = Pace { start: renewed + TTL / 2, per_second: rate.get() as f64 };
    let from = match end {
        End::Expiry => renewed + TTL,
        End::Revocation => renewed + TTL * 4 / 5,
    };
    let until = Cell::new(None);
    let ending = async {
        sleep_until(from).await;
        let ended = timeout(END_TIME_MAX, end_lease(&holder, end, keys)).await;
        until.set(Some(Instant::now()));
        ended.with_context(|| format!("the lease has keys after {END_TIME_MAX:?}"))?
    };
    let ((), waits) = tokio::try_join!(ending, write(&writer, pace, &until))?;
    let (mut before, mut during) = (Latencies::default(), Latencies::default());
    for &(due, wait) in &waits {
        if due + wait < from { before.record(wait)? } else { during.record(wait)? }
    }
    println!("  ended in {:.1?}", until.get().unwrap_or(from) - from);
    println!("  {} writes before: {before}", before.count());
    println!("  {} writes meanwhile: {during}", during.count());
    println!("  memory of the leader: at most {} MiB", cluster.leader().peak_memory_mib()?);
    for node in cluster.nodes() {
        check_keys(&node.connect().await?, waits.len()).await?;
    }
    println!("  no node has the lease or one of its keys, and each has all other keys");
    let LeaseArgs { p99_ms_max, wait_ms_max, .. } = args;
    ensure!(during.quantile_ms(0.99) < p99_ms_max, "the p99 of the writes reaches {p99_ms_max} ms");
    ensure!(during.quantile_ms(1.0) < wait_ms_max, "a write waits for {wait_ms_max} ms or more");
    Ok(())
}

async fn keep_alive(connection: &Connection) -> anyhow::Result<Infallible> {
    loop {
        sleep(TTL / 10).await;
        connection.keep_alive(LEASE).await?;
    }
}

/// Attaches the keys to the lease.
async fn fill(connection: &Connection, keys: usize) -> anyhow::Result<()> {
    let (mut fillers, begun) = (JoinSet::new(), Instant::now());
    for filler in 0..FILLERS {
        let connection = connection.clone();
        fillers.spawn_local(async move {
            let put = |number| Put { lease: LEASE, ..Put::numbered(key(LEASED, number), number) };
            for first in (filler * OPERATIONS_MAX..keys).step_by(FILLERS * OPERATIONS_MAX) {
                let numbers = first..keys.min(first + OPERATIONS_MAX);
                connection.put_all(numbers.map(put).collect()).await?;
            }
            anyhow::Ok(())
        });
    }
    while let Some(ended) = fillers.join_next().await {
        ended??;
    }
    println!("  filled in {:.1?}", begun.elapsed());
    let count = count(connection, LEASED).await?;
    ensure!(count == keys, "the store has {count} of the {keys} keys before the lease ends");
    Ok(())
}

/// Revokes the lease, or waits until its last key has expired.
async fn end_lease(connection: &Connection, end: End, keys: usize) -> anyhow::Result<()> {
    match end {
        End::Revocation => connection.revoke(LEASE).await?,
        // Keys are deleted in ascending order. Counting them again and again would be a load of its own.
        End::Expiry => {
            let last = Range { key: key(LEASED, keys - 1), ..Range::default() };
            while connection.range(last.clone()).await?.count > 0 {
                sleep(POLL_INTERVAL).await;
            }
        }
    }
    Ok(())
}

/// Writes new keys until a time that is set meanwhile. Returns when each write was due, and how long it took.
async fn write(
    connection: &Connection,
    pace: Pace,
    until: &Cell<Option<Instant>>,
) -> anyhow::Result<Vec<(Instant, Duration)>> {
    let waits = Rc::new(RefCell::new(Vec::new()));
    let request = |number| {
        let (connection, waits, due) = (connection.clone(), Rc::clone(&waits), pace.due(number));
        until.get().is_none_or(|until| due <= until).then_some(async move {
            connection.put(Put::numbered(key(OTHER, number), number)).await?;
            waits.borrow_mut().push((due, due.elapsed()));
            Ok(())
        })
    };
    pace.run(request).await?;
    Ok(waits.take())
}

async fn check_keys(connection: &Connection, written: usize) -> anyhow::Result<()> {
    let left = count(connection, LEASED).await?;
    ensure!(left == 0, "a node counts {left} keys of the lease after its end");
    let first = connection.range(Range { limit: 1, ..all(LEASED) }).await?.kvs;
    ensure!(first.is_empty(), "a node returns a key of the lease after its end: {first:?}");
    ensure!(!connection.has_lease(LEASE).await?, "a node has the lease after its end");
    let others = count(connection, OTHER).await?;
    ensure!(others == written, "a node has {others} of the {written} other keys");
    Ok(())
}

async fn count(connection: &Connection, prefix: &str) -> anyhow::Result<usize> {
    let response = connection.range(Range { count_only: true, ..all(prefix) }).await?;
    Ok(usize::try_from(response.count)?)
}

fn all(prefix: &str) -> Range {
    Range { key: format!("{prefix}/"), range_end: format!("{prefix}0"), ..Range::default() }
}

fn key(prefix: &str, number: usize) -> String {
    format!("{prefix}/{number:012}")
}
