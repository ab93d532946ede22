//! A lease with many keys ends beside other writes.

use std::cell::RefCell;
use std::convert::Infallible;
use std::num::NonZero;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use bench_kit::load::{Latencies, Load, Rate, Request, Schedule};
use bench_kit::report::Report;
use bench_kit::{Figures, row};
use peers_bench::client::{Connection, fill, get, numbered};
use peers_bench::cluster::Cluster;
use raft_server_etcd_client::messages::{
    LeaseRequest, LeaseTimeToLiveRequest, PutRequest, RangeRequest,
};
use raft_server_etcd_client::methods::{LEASE_REVOKE, LEASE_TIME_TO_LIVE};
use tokio::time::{sleep, sleep_until, timeout};

const LEASE: i64 = 1;
const TTL: Duration = Duration::from_secs(10);
/// The prefixes of the keys of the lease, and of the other writes.
const LEASED: &str = "leased";
const OTHER: &str = "other";
/// Transactions at a time that attach the keys.
const FILLERS: usize = 4;
/// Other writes in flight at most. Further ones begin late.
const WRITERS: usize = 512;
const END_TIME_MAX: Duration = Duration::from_secs(600);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

#[derive(clap::Args, Clone, Copy, Debug)]
pub(crate) struct LeaseArgs {
    /// Keys of the lease
    #[arg(long, default_value = "1000000")]
    keys: NonZero<usize>,
    /// Other writes a second
    #[arg(long, default_value = "200")]
    writes_per_second: NonZero<u32>,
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

pub(crate) async fn run(
    args: LeaseArgs,
    end: End,
    cluster: &Cluster,
    report: &mut Report,
) -> anyhow::Result<()> {
    let (keys, rate) = (args.keys.get(), args.writes_per_second);
    let (holder, writer) = (cluster.connect_to(cluster.leader).await?, cluster.connect(1).await?);
    holder.grant(LEASE, TTL.as_secs()).await?;
    tokio::select! {
        failed = keep_alive(&holder) => match failed? {},
        attached = attach(&writer, keys) => attached?,
    }
    let renewed = Instant::now();
    holder.keep_alive(LEASE).await?;
    let from = match end {
        End::Expiry => renewed + TTL,
        End::Revocation => renewed + TTL * 4 / 5,
    };
    // The writes begin half of the time of the lease before it ends.
    sleep_until((renewed + TTL / 2).into()).await;
    let load = Load::start(Schedule::endless(WRITERS, Rate::PerSecond(rate)))?;
    let ending = async {
        sleep_until(from.into()).await;
        let ended = timeout(END_TIME_MAX, end_lease(&holder, end, keys)).await;
        load.stop();
        ended.with_context(|| format!("the lease has keys after {END_TIME_MAX:?}"))??;
        anyhow::Ok(from.elapsed())
    };
    let [before, during] = <[RefCell<Latencies>; 2]>::default();
    let write = async |connection: &Connection, Request { number, due }| {
        let number = number.try_into()?;
        connection.put(numbered(key(OTHER, number), number)).await?;
        if Instant::now() < from { &before } else { &during }.borrow_mut().record(due.elapsed(), 1);
        Ok(())
    };
    let (time, ()) = tokio::try_join!(ending, load.run(&writer, write))?;
    let (before, during) = (before.take(), during.take());
    report.table(format!("{end:?} of a lease with {keys} keys, beside {rate} writes a second"));
    report.row(row![
        "seconds" => time.as_secs_f64(),
        "writes before" => before.to_string(),
        "writes meanwhile" => during.to_string(),
        "peak MiB of the leader" => cluster.footprint(cluster.leader)?.peak_bytes >> 20,
    ]);
    for node in cluster.processes.ids() {
        let written = usize::try_from(before.count() + during.count())?;
        check_keys(&cluster.connect_to(node).await?, written).await?;
    }
    let (LeaseArgs { p99_ms_max, wait_ms_max, .. }, writes) = (args, Figures::of(&during, time));
    ensure!(writes.p99_ms < p99_ms_max, "the p99 of the writes reaches {p99_ms_max} ms");
    ensure!(writes.longest_ms < wait_ms_max, "a write waits for {wait_ms_max} ms or more");
    Ok(())
}

async fn keep_alive(connection: &Connection) -> anyhow::Result<Infallible> {
    loop {
        sleep(TTL / 10).await;
        connection.keep_alive(LEASE).await?;
    }
}

/// Attaches the keys to the lease.
async fn attach(connections: &[Connection], keys: usize) -> anyhow::Result<()> {
    let put = |number| PutRequest { lease: LEASE, ..numbered(key(LEASED, number), number) };
    fill(connections, FILLERS, keys, put).await?;
    let count = count(&connections[0], LEASED).await?;
    ensure!(count == keys, "the store has {count} of the {keys} keys before the lease ends");
    Ok(())
}

/// Revokes the lease, or waits until its last key has expired.
async fn end_lease(connection: &Connection, end: End, keys: usize) -> anyhow::Result<()> {
    match end {
        End::Revocation => _ = connection.0.call(LEASE_REVOKE, &LeaseRequest { id: LEASE }).await?,
        // Keys are deleted in ascending order. Counting them again and again would be a load of its own.
        End::Expiry => {
            let last = get(key(LEASED, keys - 1));
            while connection.range(last.clone()).await?.count > 0 {
                sleep(POLL_INTERVAL).await;
            }
        }
    }
    Ok(())
}

async fn check_keys(connection: &Connection, written: usize) -> anyhow::Result<()> {
    let left = count(connection, LEASED).await?;
    ensure!(left == 0, "a node counts {left} keys of the lease after its end");
    let first = connection.range(RangeRequest { limit: 1, ..all(LEASED) }).await?.kvs;
    ensure!(first.is_empty(), "a node returns a key of the lease after its end: {first:?}");
    let lease = LeaseTimeToLiveRequest { id: LEASE, keys: false };
    let ttl = connection.0.call(LEASE_TIME_TO_LIVE, &lease).await?.ttl;
    ensure!(ttl < 0, "a node has the lease after its end");
    let others = count(connection, OTHER).await?;
    ensure!(others == written, "a node has {others} of the {written} other keys");
    Ok(())
}

async fn count(connection: &Connection, prefix: &str) -> anyhow::Result<usize> {
    let response = connection.range(RangeRequest { count_only: true, ..all(prefix) }).await?;
    Ok(usize::try_from(response.count)?)
}

fn all(prefix: &str) -> RangeRequest {
    RangeRequest { range_end: format!("{prefix}0").into(), ..get(format!("{prefix}/")) }
}

fn key(prefix: &str, number: usize) -> String {
    format!("{prefix}/{number:012}")
}
