//! Shows how much of a request is what the machine needs at least: a sync of the disk and two exchanges of
//! datagrams for the latency; syncs, datagrams and copies to the disk's cache for the CPU time. The rest is
//! what the programs do: encryption, Raft, the store, and the load generator.
#![allow(clippy::print_stdout, reason = "a benchmark prints its figures")]

use std::fs::{self, File};
use std::io::Write as _;
use std::net::UdpSocket;
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow};
use bench::cluster::{Cluster, Setup};
use bench::usage::{MachineTime, Usage};
use bench::writers::Writers;
use clap::Parser;
use raft_server::kv::client::Retry;

const NODES: usize = 3;
const KEYS: usize = 100_000;
/// Up to so many clients share so many connections; more have one each.
const SHARING_CLIENTS_MAX: usize = 256;
const CONNECTIONS: usize = 16;
/// What a write of 256 bytes takes in a log and in a datagram, roughly.
const RECORD_BYTES: usize = 400;
const SYNCS: u32 = 2_000;
const EXCHANGES: u32 = 10_000;
const COPY_BYTES: usize = 64 << 10;
const COPIES: u32 = 10_000;

/// Shows what a request needs at least on this machine, and what it takes.
#[derive(Parser, Debug)]
struct Args {
    /// Clients that send requests at the same time
    #[arg(long, value_delimiter = ',', default_value = "1,64,256,1000")]
    clients: Vec<usize>,
    /// Measured time of each case, in seconds
    #[arg(long, default_value_t = 5.0)]
    seconds: f64,
}

#[derive(Clone, Copy, Debug)]
enum Work {
    Writes,
    Reads,
}

/// What the machine needs for an operation.
#[derive(Clone, Copy, Debug)]
struct Cost {
    elapsed: Duration,
    /// The time of all cores, that of the kernel included.
    cpu: Duration,
}

/// What the machine needs for each kind of operation.
#[derive(Clone, Copy, Debug)]
struct Costs {
    /// A sync of a short append, while as many files are synced as there are nodes.
    sync: Cost,
    /// A datagram to a thread that waits for it, and one back.
    exchange: Cost,
    /// A write of [`COPY_BYTES`] to a file, without a sync.
    copy: Cost,
}

/// As in `load`.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let args = Args::parse();
    let directory = tempfile::tempdir()?;
    let costs = Costs::measure(directory.path())?;
    let Costs { sync, exchange, copy } = costs;
    println!("| | us | CPU us |\n| --- | --- | --- |");
    for (name, Cost { elapsed, cpu }) in [
        ("a sync, three at a time", sync),
        ("two datagrams between two threads", exchange),
        ("64 KiB written to a file", copy),
    ] {
        println!("| {name} | {:.0} | {:.0} |", us(elapsed), us(cpu));
    }

    let cluster = Cluster::start(&Setup::of_this_build(directory.path().join("nodes"))?).await?;
    println!();
    println!(
        "| work | clients | a second | p50 us | limit | CPU us | syncs | datagrams | bytes | limit | programs | nodes | generator |"
    );
    println!("|{}", " --- |".repeat(13));
    for work in [Work::Writes, Work::Reads] {
        for &clients in &args.clients {
            show_case(&cluster, costs, work, clients, args.seconds).await?;
        }
    }
    Ok(())
}

/// Measures a case, and prints its row. Amounts are those of one request.
async fn show_case(
    cluster: &Cluster,
    Costs { sync, exchange, copy }: Costs,
    work: Work,
    clients: usize,
    seconds: f64,
) -> Result<()> {
    let count = if clients <= SHARING_CLIENTS_MAX { CONNECTIONS.min(clients) } else { clients };
    let connections = cluster.clients_of_leader(count, Retry::WhenSafe).await?;
    let (name, running, waits_for_disk) = match work {
        Work::Writes => ("writes", Writers::start(&connections, clients, KEYS)?, sync.elapsed),
        Work::Reads => ("reads", Writers::reading(&connections, clients, KEYS)?, Duration::ZERO),
    };
    let time = Duration::from_secs_f64(seconds);
    running.measure(time / 5).await;
    let before = Reading::now(cluster)?;
    let figures = running.measure(time).await;
    let used = Reading::now(cluster)?;
    running.stop().await?;

    let requests = figures.per_second * seconds;
    let each = |count: u64| count as f64 / requests;
    let cpu = us(used.machine.busy_since(before.machine)) / requests;
    let nodes = used.nodes.since(before.nodes);
    let syncs = each(used.syncs - before.syncs);
    let datagrams = each(used.datagrams - before.datagrams);
    let bytes = each(nodes.written_bytes);
    let least = syncs * us(sync.cpu)
        + datagrams / 2.0 * us(exchange.cpu)
        + bytes / COPY_BYTES as f64 * us(copy.cpu);
    println!(
        "| {name} | {clients} | {:.0} | {:.0} | {:.0} | {cpu:.0} | {syncs:.2} | {datagrams:.2} | {bytes:.0} | {least:.0} | {:.0} | {:.0} | {:.0} |",
        figures.per_second,
        figures.p50_ms * 1e3,
        us(waits_for_disk + 2 * exchange.elapsed),
        cpu - least,
        us(nodes.cpu) / requests,
        us(used.generator - before.generator) / requests,
    );
    Ok(())
}

/// What was used so far.
struct Reading {
    machine: MachineTime,
    nodes: Usage,
    generator: Duration,
    datagrams: u64,
    syncs: u64,
}

impl Reading {
    fn now(cluster: &Cluster) -> Result<Self> {
        Ok(Self {
            machine: MachineTime::now()?,
            nodes: cluster.usage()?,
            generator: bench::process_cpu(),
            datagrams: datagrams_sent()?,
            syncs: syncs()?,
        })
    }
}

/// The datagrams that all programs have sent.
fn datagrams_sent() -> Result<u64> {
    let text = fs::read_to_string("/proc/net/snmp")?;
    let mut lines = text.lines().filter_map(|line| line.strip_prefix("Udp: "));
    let (names, numbers) = lines.next().zip(lines.next()).context("no figures of UDP")?;
    let mut columns = names.split(' ').zip(numbers.split(' '));
    let (_, sent) = columns.find(|(name, _)| *name == "OutDatagrams").context("no OutDatagrams")?;
    Ok(sent.parse()?)
}

/// The requests to all disks to make everything durable.
fn syncs() -> Result<u64> {
    /// The place of these requests in a line, after the numbers and the name of the device.
    const FLUSHES: usize = 18;
    let text = fs::read_to_string("/proc/diskstats")?;
    let column = |line: &str| line.split_whitespace().nth(FLUSHES).map(str::parse::<u64>);
    let counts: Result<Vec<u64>, _> = text.lines().filter_map(column).collect();
    Ok(counts?.into_iter().sum())
}

impl Costs {
    fn measure(directory: &Path) -> Result<Self> {
        let mut file = File::create(directory.join("copies"))?;
        let block = vec![b'c'; COPY_BYTES];
        Ok(Self {
            sync: sync_cost(directory)?,
            exchange: exchange_cost()?,
            copy: Cost::of(COPIES, || Ok(file.write_all(&block)?))?,
        })
    }
}

impl Cost {
    /// Of an operation on this thread, the mean of this many.
    fn of(count: u32, mut operation: impl FnMut() -> Result<()>) -> Result<Self> {
        let (begun, machine) = (Instant::now(), MachineTime::now()?);
        for _ in 0..count {
            operation()?;
        }
        let cpu = MachineTime::now()?.busy_since(machine);
        Ok(Self { elapsed: begun.elapsed() / count, cpu: cpu / count })
    }
}

fn sync_cost(directory: &Path) -> Result<Cost> {
    let syncs = |place| {
        let mut file = File::create(directory.join(format!("syncs{place}")))?;
        let record = [b's'; RECORD_BYTES];
        Cost::of(SYNCS, || Ok(file.write_all(&record).and_then(|()| file.sync_data())?))
    };
    thread::scope(|scope| {
        let others: Vec<_> = (1..NODES).map(|place| scope.spawn(move || syncs(place))).collect();
        let Cost { elapsed, cpu } = syncs(0)?;
        for other in others {
            other.join().map_err(|_| anyhow!("a thread panicked"))??;
        }
        Ok(Cost { elapsed, cpu: cpu / u32::try_from(NODES)? })
    })
}

fn exchange_cost() -> Result<Cost> {
    let (here, there) = (UdpSocket::bind("127.0.0.1:0")?, UdpSocket::bind("127.0.0.1:0")?);
    here.connect(there.local_addr()?)?;
    there.connect(here.local_addr()?)?;
    let mut datagram = [0; RECORD_BYTES];
    thread::scope(|scope| {
        let responses = scope.spawn(move || {
            let mut datagram = [0; RECORD_BYTES];
            for _ in 0..EXCHANGES {
                there.recv(&mut datagram)?;
                there.send(&datagram)?;
            }
            Ok::<(), std::io::Error>(())
        });
        let cost = Cost::of(EXCHANGES, || {
            here.send(&datagram)?;
            here.recv(&mut datagram)?;
            Ok(())
        })?;
        responses.join().map_err(|_| anyhow!("a thread panicked"))??;
        Ok(cost)
    })
}

fn us(time: Duration) -> f64 {
    time.as_secs_f64() * 1e6
}
