//! Shows how much of a request is what the machine needs at least: a sync of the disk and two exchanges of
//! datagrams for the latency; syncs, datagrams and copies to the disk's cache for the CPU time. The rest is
//! what the programs do: encryption, Raft, the store, and the load generator.

use std::fs::{self, File};
use std::io::Write as _;
use std::net::UdpSocket;
use std::path::{Path, PathBuf};
use std::sync::Barrier;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow};
use bench_kit::report::{Report, Row};
use bench_kit::{Case, Figures, Location, MachineTime, Testbed, Work, row};
use clap::Parser;
use serde_json::Value;

const NODES: usize = 3;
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
    #[command(flatten)]
    location: Location,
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
    let (costs, mut report) = (Costs::measure(tempfile::tempdir()?.path())?, Report::default());
    report.table("What this machine needs");
    for (name, Cost { elapsed, cpu }) in [
        ("a sync, three at a time", costs.sync),
        ("two datagrams between two threads", costs.exchange),
        ("64 KiB written to a file", costs.copy),
        ("a context switch between two threads", costs.switch),
    ] {
        report.row(row!["operation" => name, "us" => us(elapsed), "CPU us" => us(cpu)]);
    }
    match &args.peers {
        Some(file) if file.exists() => {
            show_peers(file, costs, &mut report)
                .with_context(|| format!("cannot read {}", file.display()))?;
        }
        Some(_) => eprintln!("The rows of etcd's API need a run of `make bench-peers`."),
        None => {}
    }

    let (testbed, time) =
        (Testbed::start(args.location.setup()?).await?, Duration::try_from_secs_f64(args.seconds)?);
    report.table("A request of the native protocol, in us");
    for (work, sync) in [(Work::Writes, costs.sync.elapsed), (Work::Reads, Duration::ZERO)] {
        for &clients in &args.clients {
            let connections = if clients <= SHARING_CLIENTS_MAX { CONNECTIONS } else { clients };
            let case = Case { work, connections, warm_up: time / 5, ..Case::writes(clients, time) };
            let figures = testbed.measure(&case).await?;
            let request = row![
                "work" => work,
                "clients" => clients,
                "requests/s" => figures.per_second,
                "p50" => figures.p50_ms * 1e3,
                "least latency" => us(sync + 2 * costs.exchange.elapsed),
                "CPU of the machine" => figures.machine_cpu_us,
                "CPU of the generator" => figures.generator_cpu_us,
            ];
            report.row([request, costs.floor(&figures)].concat());
        }
    }
    report.write("limits", None)
}

/// Prints the floor of the rows that `make bench-peers` has measured with etcd's Go client.
fn show_peers(file: &Path, costs: Costs, report: &mut Report) -> Result<()> {
    let peers: Value = serde_json::from_slice(&fs::read(file)?)?;
    let cases = peers["details"].as_array().context("run `make bench-peers` again")?;
    report.table(format!("A request of etcd's Go client, in us, from {}", file.display()));
    for case in cases.iter().filter(|it| it["system"] == "Go" && it["program"] == "Current") {
        let figures = serde_json::from_value(case["figures"].clone())?;
        let request = row!["work" => case["work"], "clients" => case["clients"]];
        report.row([request, costs.floor(&figures)].concat());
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

    /// Compares the CPU time of a request with the price of its amounts. A segment of TCP has the price of a datagram.
    fn floor(self, figures: &Figures) -> Row {
        let syncs = figures.syncs * us(self.sync.cpu);
        let packets = figures.packets / 2.0 * us(self.exchange.cpu);
        let bytes = figures.written_bytes / COPY_BYTES as f64 * us(self.copy.cpu);
        row![
            "CPU of the nodes" => figures.cpu_us,
            "syncs" => syncs,
            "packets" => packets,
            "disk writes" => bytes,
            "minimum" => syncs + packets + bytes,
            "nodes / minimum" => figures.cpu_us / (syncs + packets + bytes),
            "context switches" => figures.switches * us(self.switch.cpu),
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
        let cpu = MachineTime::now()?.busy.saturating_sub(machine.busy);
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
