//! Measures how throughput, latency and memory change with the number of clients, nodes and keys and
//! with the size of the values. Each point has a new cluster.

use std::time::Duration;

use bench_kit::report::Report;
use bench_kit::{Case, Location, Setup, Testbed, row};
use clap::Parser;

/// Measures writes to clusters of different shapes.
#[derive(Parser, Debug)]
struct Args {
    /// Measured time of each point, in seconds
    #[arg(long, default_value_t = 5.0)]
    seconds: f64,
    /// Most keys; a point with more is left out
    #[arg(long, default_value_t = 10_000_000)]
    keys: u64,
}

/// As in `load`.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

#[tokio::main(flavor = "current_thread")]
async fn main() -> anyhow::Result<()> {
    let args = Args::parse();
    let usual =
        Case { connections: 2, ..Case::writes(64, Duration::try_from_secs_f64(args.seconds)?) };
    let clients =
        [1, 10, 100, 1_000].map(|clients| Case { clients, connections: clients, ..usual });
    let sizes = [16, 256, 1 << 10, 16 << 10, 1 << 20];
    let sizes = sizes.map(|value_bytes| Case { value_bytes, keys: 1_000, ..usual });
    let keys = [10_000, 100_000, 1_000_000, 10_000_000].into_iter().filter(|it| *it <= args.keys);
    // Each point has its value, its nodes and its case.
    let series: [(&str, Vec<_>); 4] = [
        ("clients, a connection each", clients.map(|case| (case.clients as u64, 3, case)).into()),
        ("nodes", [3, 5, 7].map(|nodes| (nodes, nodes, usual)).into()),
        ("bytes of a value", sizes.map(|case| (case.value_bytes as u64, 3, case)).into()),
        ("keys", keys.map(|keys| (keys, 3, Case { keys, ..usual })).collect()),
    ];
    let mut report = Report::default();
    report.table("Writes to clusters of different shapes");
    for (name, points) in series {
        for (value, nodes, case) in points {
            let testbed = Testbed::start(Setup { nodes, ..Location::default().setup()? }).await?;
            if name == "keys" {
                testbed.fill(&case).await?;
            }
            let figures = testbed.measure(&case).await?;
            report.row(row![
                "varied" => name,
                "value" => value,
                "writes/s" => figures.per_second,
                "p50 ms" => figures.p50_ms,
                "p99 ms" => figures.p99_ms,
                "memory MiB" => figures.memory_mib,
            ]);
        }
    }
    report.write("scale", None)
}
