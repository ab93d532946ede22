//! Shows how the writes a second depend on the number of cores: measured on this machine, and for larger ones by a
//! model from the CPU time of each thread.
//!
//! In the model a write takes the same CPU time on any number of cores, and a thread uses one core at most. It leaves
//! out that batches get smaller on a machine with idle cores, and that a disk can be the limit.
#![allow(clippy::print_stdout, reason = "a benchmark prints its figures")]

use std::collections::BTreeMap;
use std::fs;
use std::num::NonZero;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use bench::cluster::{Cluster, Setup};
use bench::writers::Writers;
use clap::Parser;
use raft_server::kv::client::Retry;
use rustix::thread::{CpuSet, sched_getaffinity, sched_setaffinity};

const KEYS: usize = 100_000;
const CONNECTIONS: usize = 16;

/// Shows how the writes a second depend on the number of cores.
#[derive(Parser, Debug)]
struct Args {
    /// Clients that write at the same time
    #[arg(long, default_value_t = 256)]
    clients: usize,
    /// Measured time of each case, in seconds
    #[arg(long, default_value_t = 9.0)]
    seconds: f64,
    /// Turns; each measures all cases
    #[arg(long, default_value = "3")]
    turns: NonZero<usize>,
}

/// One case in one turn.
#[derive(Debug)]
struct Measured {
    per_second: f64,
    leader: Vec<Thread>,
    followers: Vec<Thread>,
    generator_us: f64,
}

/// A thread, and its CPU time for each write.
#[derive(Debug)]
struct Thread {
    name: String,
    us: f64,
}

/// As in `load`.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let args = Args::parse();
    let allowed = sched_getaffinity(None)?;
    let cores: Vec<usize> = (0..CpuSet::MAX_CPU).filter(|core| allowed.is_set(*core)).collect();
    ensure!(cores.len() >= 2, "this takes two cores, and the process may use one");
    // The last one has the threads that a node has on four cores.
    let cases = [(&cores[..1], 1), (&cores[..2], 1), (&cores[..2], 2)];
    let mut turns: [Vec<Measured>; 3] = Default::default();
    for _ in 0..args.turns.get() {
        for ((cores, runtime_threads), turns) in cases.into_iter().zip(&mut turns) {
            turns.push(measure(&args, cores, runtime_threads).await?);
        }
    }
    let [one, two, four] = turns.map(|mut turns| {
        turns.sort_by(|a, b| a.per_second.total_cmp(&b.per_second));
        turns.swap_remove(turns.len() / 2)
    });
    println!(
        "three nodes and the load generator: {:.0} writes/s on one core, {:.0} on two, {:.2} times as many\n",
        one.per_second,
        two.per_second,
        two.per_second / one.per_second
    );
    show_threads(&two, &four);
    show_model(&two, &four);
    Ok(())
}

async fn measure(args: &Args, cores: &[usize], runtime_threads: usize) -> Result<Measured> {
    let mut set = CpuSet::new();
    cores.iter().for_each(|core| set.set(*core));
    // The nodes inherit it.
    sched_setaffinity(None, &set)?;
    let directory = tempfile::tempdir()?;
    let keys = format!("runtime_threads = {runtime_threads}");
    let setup = Setup { keys, ..Setup::of_this_build(directory.path().join("nodes"))? };
    let cluster = Cluster::start(&setup).await?;
    let connections = cluster.clients_of_leader(CONNECTIONS, Retry::WhenSafe).await?;
    let leader = cluster.leader(&connections[0]).await?;
    let writers = Writers::start(&connections, args.clients, KEYS)?;
    let time = Duration::from_secs_f64(args.seconds);
    writers.measure(time / 3).await;
    let read = || cluster.process_ids().map(thread_times).collect::<Result<Vec<_>>>();
    let (before, generator_before) = (read()?, bench::process_cpu());
    let per_second = writers.measure(time).await.per_second;
    let (after, generator) = (read()?, bench::process_cpu() - generator_before);
    writers.stop().await?;

    let each = |time: Duration| time.as_secs_f64() * 1e6 / (per_second * args.seconds);
    let mut nodes: Vec<Vec<Thread>> = Vec::new();
    for (before, after) in before.iter().zip(after) {
        let used = |(id, (name, time)): (u32, (String, Duration))| {
            let earlier = before.get(&id).map_or(Duration::ZERO, |(_, time)| *time);
            Thread { name, us: each(time.saturating_sub(earlier)) }
        };
        nodes.push(after.into_iter().map(used).collect());
    }
    let leader = nodes.swap_remove(leader);
    let followers = nodes.into_iter().flatten().collect();
    Ok(Measured { per_second, leader, followers, generator_us: each(generator) })
}

/// The name and the CPU time of each thread of a process, by its id.
fn thread_times(process: u32) -> Result<BTreeMap<u32, (String, Duration)>> {
    let mut threads = BTreeMap::new();
    for thread in fs::read_dir(format!("/proc/{process}/task"))? {
        let thread = thread?;
        let read = |name| fs::read_to_string(thread.path().join(name));
        // A thread may end meanwhile.
        let (Ok(name), Ok(times)) = (read("comm"), read("schedstat")) else { continue };
        let nanos = times.split(' ').next().context("an empty schedstat")?.parse()?;
        let id = thread.file_name().to_string_lossy().parse()?;
        threads.insert(id, (name.trim().to_owned(), Duration::from_nanos(nanos)));
    }
    Ok(threads)
}

fn show_threads(two: &Measured, four: &Measured) {
    /// Threads below this are not listed.
    const US_MIN: f64 = 0.1;
    println!(
        "| runtime_threads | CPU us a write: leader | its threads | both followers | generator |"
    );
    println!("| --- | --- | --- | --- | --- |");
    for (runtime_threads, Measured { leader, followers, generator_us, .. }) in [(1, two), (2, four)]
    {
        let listed = leader.iter().filter(|thread| thread.us >= US_MIN);
        let listed: Vec<_> = listed.map(|Thread { name, us }| format!("{name} {us:.1}")).collect();
        println!(
            "| {runtime_threads} | {:.1} | {} | {:.1} | {generator_us:.1} |",
            sum(leader),
            listed.join(", "),
            sum(followers)
        );
    }
}

fn show_model(two: &Measured, four: &Measured) {
    let shared = |Measured { leader, followers, generator_us, .. }: &Measured, cores| {
        let all = sum(leader) + sum(followers) + generator_us;
        writes_a_second(all, busiest(leader).max(busiest(followers)), cores)
    };
    let own = |it: &Measured, cores| writes_a_second(sum(&it.leader), busiest(&it.leader), cores);
    println!("\n| model | writes/s on 2 cores | on 4 | times |\n| --- | --- | --- | --- |");
    for (name, on_two, on_four) in [
        ("the nodes and the generator share them", shared(two, 2.0), shared(four, 4.0)),
        ("each node has as many of its own", own(two, 2.0), own(four, 4.0)),
    ] {
        println!("| {name} | {on_two:.0} | {on_four:.0} | {:.2} |", on_four / on_two);
    }
}

/// Either all cores are busy, or one thread is.
fn writes_a_second(all_us: f64, busiest_us: f64, cores: f64) -> f64 {
    1e6 / (all_us / cores).max(busiest_us)
}

fn sum(threads: &[Thread]) -> f64 {
    threads.iter().map(|thread| thread.us).sum()
}

fn busiest(threads: &[Thread]) -> f64 {
    threads.iter().map(|thread| thread.us).fold(0.0, f64::max)
}
