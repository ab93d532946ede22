//! Shows how much of a request is what the machine needs at least: a sync of the disk and two exchanges of
//! datagrams for the latency; syncs, datagrams and copies to the disk's cache for the CPU time. The rest is
//! what the programs do: encryption, Raft, the store, and the load generator.
#![allow(clippy::print_stdout, reason = "a benchmark prints its figures")]

use std::fs::{self, File};
use std::io::Write as _;
use std::net::UdpSocket;
use std::path::{Path, PathBuf};
use std::sync::Barrier;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow};
use bench::cluster::{Cluster, Setup};
use bench::usage::MachineTime;
use bench::writers::Writers;
use clap::Parser;
use raft_server::kv::client::Retry;
use serde_json::Value;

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
const SWITCHES: u32 = 100_000;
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
    /// The JSON of `make bench-peers`, whose rows of etcd's API are shown too
    #[arg(long)]
    peers: Option<PathBuf>,
    /// The program of the nodes [default: that of this build]
    #[arg(long)]
    server: Option<PathBuf>,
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
    /// A thread wakes another and waits. No part of the floor: syncs and datagrams include the switches that they need.
    switch: Cost,
}

/// As in `load`.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let args = Args::parse();
    let directory = tempfile::tempdir()?;
    let costs = Costs::measure(directory.path())?;
    let Costs { sync, exchange, copy, switch } = costs;
    println!("| | us | CPU us |\n| --- | --- | --- |");
    for (name, Cost { elapsed, cpu }) in [
        ("a sync, three at a time", sync),
        ("two datagrams between two threads", exchange),
        ("64 KiB written to a file", copy),
        ("a switch between two threads", switch),
    ] {
        println!("| {name} | {:.1} | {:.1} |", us(elapsed), us(cpu));
    }
    match &args.peers {
        Some(file) if file.exists() => {
            show_peers(file, costs).with_context(|| format!("cannot read {}", file.display()))?;
        }
        Some(_) => println!("\nThe rows of etcd's API need a run of `make bench-peers`."),
        None => {}
    }

    let nodes = directory.path().join("nodes");
    let setup = match args.server {
        Some(server) => Setup::new(server, nodes),
        None => Setup::of_this_build(nodes)?,
    };
    let cluster = Cluster::start(&setup).await?;
    println!();
    println!(
        "| work | clients | a second | p50 us | limit | CPU us | syncs | datagrams | bytes | limit | programs | nodes | generator | switches |"
    );
    println!("|{}", " --- |".repeat(14));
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
    costs: Costs,
    work: Work,
    clients: usize,
    seconds: f64,
) -> Result<()> {
    let Costs { sync, exchange, .. } = costs;
    let count = if clients <= SHARING_CLIENTS_MAX { CONNECTIONS.min(clients) } else { clients };
    let connections = cluster.clients_of_leader(count, Retry::WhenSafe).await?;
    let (name, running, waits_for_disk) = match work {
        Work::Writes => ("writes", Writers::start(&connections, clients, KEYS)?, sync.elapsed),
        Work::Reads => ("reads", Writers::reading(&connections, clients, KEYS)?, Duration::ZERO),
    };
    let time = Duration::from_secs_f64(seconds);
    running.measure(time / 5).await;
    let (meter, machine, generator) = (cluster.meter()?, MachineTime::now()?, bench::process_cpu());
    let figures = running.measure(time).await;
    let (busy, nodes) = (MachineTime::now()?.busy_since(machine), meter.used()?);
    let generator = bench::process_cpu() - generator;
    running.stop().await?;

    let requests = figures.per_second * seconds;
    let each = |count: u64| count as f64 / requests;
    let (cpu, switches) = (us(busy) / requests, each(nodes.switches));
    let amounts @ [syncs, datagrams, bytes] =
        [nodes.syncs, nodes.packets, nodes.written_bytes].map(each);
    let least: f64 = costs.floor_us(amounts).iter().sum();
    println!(
        "| {name} | {clients} | {:.0} | {:.0} | {:.0} | {cpu:.0} | {syncs:.2} | {datagrams:.2} | {bytes:.0} | {least:.0} | {:.0} | {:.0} | {:.0} | {switches:.2} |",
        figures.per_second,
        figures.p50_ms * 1e3,
        us(waits_for_disk + 2 * exchange.elapsed),
        cpu - least,
        us(nodes.cpu) / requests,
        us(generator) / requests,
    );
    Ok(())
}

/// Prints the floor of the rows that `make bench-peers` has measured with etcd's Go client.
fn show_peers(file: &Path, costs: Costs) -> Result<()> {
    let rows: Vec<Value> = serde_json::from_slice(&fs::read(file)?)?;
    println!("\nThrough etcd's API, from {}. Times are us of CPU for a request:\n", file.display());
    println!(
        "| work | clients | nodes | syncs | us | packets | us | bytes | us | floor | times the floor | switches | us |"
    );
    println!("|{}", " --- |".repeat(13));
    for row in rows.iter().filter(|row| row["client"] == "go" && row["is_baseline"] == false) {
        let figure = |name| {
            let found = row[format!("raft_server_{name}")].as_f64();
            found.with_context(|| format!("a row has no {name}"))
        };
        let (cpu, switches) = (figure("cpu_us")?, figure("switches")?);
        let amounts @ [syncs, packets, bytes] =
            [figure("syncs")?, figure("packets")?, figure("written_bytes")?];
        let parts @ [of_syncs, of_packets, of_bytes] = costs.floor_us(amounts);
        let floor: f64 = parts.iter().sum();
        println!(
            "| {} | {} | {cpu:.0} | {syncs:.2} | {of_syncs:.1} | {packets:.2} | {of_packets:.1} | {bytes:.0} | {of_bytes:.1} | {floor:.1} | {:.1} | {switches:.2} | {:.1} |",
            row["kind"].as_str().unwrap_or_default(),
            row["clients"],
            cpu / floor,
            switches * us(costs.switch.cpu),
        );
    }
    Ok(())
}

impl Costs {
    fn measure(directory: &Path) -> Result<Self> {
        let mut file = File::create(directory.join("copies"))?;
        let block = vec![b'c'; COPY_BYTES];
        Ok(Self {
            sync: sync_cost(directory)?,
            exchange: exchange_cost()?,
            copy: Cost::of(COPIES, || Ok(file.write_all(&block)?))?,
            switch: switch_cost()?,
        })
    }

    /// The CPU time of each of these amounts. A segment of TCP has the price of a datagram.
    fn floor_us(self, [syncs, packets, bytes]: [f64; 3]) -> [f64; 3] {
        [
            syncs * us(self.sync.cpu),
            packets / 2.0 * us(self.exchange.cpu),
            bytes / COPY_BYTES as f64 * us(self.copy.cpu),
        ]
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

/// In each round one of the threads waits for the other.
fn switch_cost() -> Result<Cost> {
    let barrier = Barrier::new(2);
    let rounds = || {
        Cost::of(SWITCHES, || {
            barrier.wait();
            Ok(())
        })
    };
    thread::scope(|scope| {
        scope.spawn(rounds);
        rounds()
    })
}

fn us(time: Duration) -> f64 {
    time.as_secs_f64() * 1e6
}
