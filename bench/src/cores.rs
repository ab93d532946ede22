//! Shows how the writes a second depend on the number of cores: measured on this machine, and for larger ones by a
//! model from the CPU time of each thread.
//!
//! In the model a write takes the same CPU time on any number of cores, and a thread uses one core at most. It leaves
//! out that batches get smaller on a machine with idle cores, and that a disk can be the limit.

use std::num::NonZero;
use std::time::Duration;

use anyhow::{Result, ensure};
use bench_kit::report::Report;
use bench_kit::statistics::{maximum, order};
use bench_kit::{Case, Figures, Location, Setup, Testbed, row};
use clap::Parser;
use rustix::thread::{CpuSet, sched_getaffinity, sched_setaffinity};

/// Threads with fewer microseconds for a write are not listed.
const LISTED_US_MIN: f64 = 0.1;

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
    let mut turns: [Vec<Figures>; 3] = Default::default();
    for place in (0..args.turns.get()).flat_map(|turn| order(cases.len(), turn)) {
        turns[place].push(measure(&args, cases[place].0, cases[place].1).await?);
    }
    // The threads of different turns cannot be matched, so the turn with the middle rate stands for all.
    let [one, two, four] = turns.map(|mut turns| {
        turns.sort_by(|a, b| a.per_second.total_cmp(&b.per_second));
        turns.swap_remove(turns.len() / 2)
    });
    let mut report = Report::default();
    report.table("Three nodes and the load generator; CPU time in us for a write");
    for (cores, runtime_threads, figures) in [(1, 1, &one), (2, 1, &two), (2, 2, &four)] {
        let listed = figures.threads[0].iter().filter(|thread| thread.1 >= LISTED_US_MIN);
        let listed: Vec<_> = listed.map(|(name, us)| format!("{name} {us:.1}")).collect();
        report.row(row![
            "cores" => cores,
            "runtime_threads" => runtime_threads,
            "writes/s" => figures.per_second,
            "leader" => times(&figures.threads[..1]).sum::<f64>(),
            "its threads" => listed.join(", "),
            "both followers" => times(&figures.threads[1..]).sum::<f64>(),
            "generator" => figures.generator_cpu_us,
        ]);
    }
    report.table("A model of the writes a second");
    for (name, is_shared) in
        [("shared by the nodes and the generator", true), ("of each node", false)]
    {
        let (on_two, on_four) = (model(&two, 2.0, is_shared), model(&four, 4.0, is_shared));
        report
            .row(row!["cores" => name, "2" => on_two, "4" => on_four, "ratio" => on_four / on_two]);
    }
    report.write("cores", None)
}

/// The threads of the leader are first in the result.
async fn measure(args: &Args, cores: &[usize], runtime_threads: usize) -> Result<Figures> {
    let mut set = CpuSet::new();
    cores.iter().for_each(|core| set.set(*core));
    // The nodes inherit it.
    sched_setaffinity(None, &set)?;
    let settings = format!("runtime_threads = {runtime_threads}\n");
    let testbed = Testbed::start(Setup { settings, ..Location::default().setup()? }).await?;
    let time = Duration::try_from_secs_f64(args.seconds)?;
    let case = Case { warm_up: time / 3, ..Case::writes(args.clients, time) };
    let mut figures = testbed.measure(&case).await?;
    figures.threads.swap(0, usize::try_from(testbed.leader().await? - 1)?);
    Ok(figures)
}

/// Either all cores are busy, or one thread is. With cores of its own, the leader is the limit.
fn model(figures: &Figures, cores: f64, is_shared: bool) -> f64 {
    let (nodes, generator_us) = if is_shared {
        (&figures.threads[..], figures.generator_cpu_us)
    } else {
        (&figures.threads[..1], 0.0)
    };
    1e6 / ((times(nodes).sum::<f64>() + generator_us) / cores).max(maximum(times(nodes)))
}

fn times(nodes: &[Vec<(String, f64)>]) -> impl Iterator<Item = f64> {
    nodes.iter().flatten().map(|thread| thread.1)
}
