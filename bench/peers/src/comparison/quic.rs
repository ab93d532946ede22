//! Measures the own protocol of `raft-server`, with `load` of the crate `bench`.

use std::process::{Command, Stdio};

use anyhow::{Context, ensure};
use serde_json::Value;

use crate::figures::{Case, Figures, Measured, Work};
use crate::{Args, WARM_UP};

/// Adds the figures of writes and reads for each number of clients.
pub(crate) fn measure(
    args: &Args,
    log_store: &str,
    (clients, connections): (&[usize], usize),
    measured: &mut Measured,
) -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let json = directory.path().join("load.json");
    let clients: Vec<String> = clients.iter().map(ToString::to_string).collect();
    let status = Command::new(&args.load)
        .args(["--clients", &clients.join(","), "--connections", &connections.to_string()])
        .args(["--failovers", "0", "--warm-up", &WARM_UP.as_secs_f64().to_string()])
        .args(["--seconds", &args.seconds.as_secs_f64().to_string(), "--json"])
        .arg(&json)
        .arg("--server")
        .arg(args.server())
        .env("RAFT_SERVER_LOG_STORE", log_store)
        .stdout(Stdio::null())
        .status()
        .with_context(|| format!("cannot run {}", args.load.display()))?;
    ensure!(status.success(), "the load generator failed: {status}");
    let figures: Value = serde_json::from_slice(&std::fs::read(&json)?)?;
    for case in figures["cases"].as_array().context("no cases")? {
        let number = |name: &str| case[name].as_f64().with_context(|| format!("no {name}"));
        let work = if case["kind"] == "writes" { Work::Writes } else { Work::Reads };
        let clients = usize::try_from(case["clients"].as_u64().context("no clients")?)?;
        measured.entry(Case { work, connections, clients }).or_default().push(Figures {
            per_second: number("operations_per_second")?,
            p50_ms: number("p50_ms")?,
            p99_ms: number("p99_ms")?,
        });
    }
    Ok(())
}
