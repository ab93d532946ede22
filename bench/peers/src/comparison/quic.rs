//! Measures the native protocol of `raft-server`, with `load` of the crate `bench`.

use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, ensure};
use serde_json::Value;

use crate::figures::{Case, Figures, Measured, Work};
use crate::{Args, Subject, WARM_UP, large_values};

/// Adds the figures of writes and reads for each number of clients.
pub(crate) fn measure(
    args: &Args,
    subject: Subject,
    (clients, connections): (&[usize], usize),
    measured: &mut Measured,
) -> anyhow::Result<()> {
    let clients: Vec<String> = clients.iter().map(ToString::to_string).collect();
    let mut load = load(args, subject, WARM_UP, args.seconds);
    load.args(["--clients", &clients.join(","), "--connections", &connections.to_string()]);
    for case in run(load)? {
        let work = if case["kind"] == "writes" { Work::Writes } else { Work::Reads };
        let clients = usize::try_from(case["clients"].as_u64().context("no clients")?)?;
        measured.entry(Case { work, connections, clients }).or_default().push(figures(&case)?);
    }
    Ok(())
}

/// The figures of writes of large values.
pub(crate) fn large_values(args: &Args, subject: Subject, case: Case) -> anyhow::Result<Figures> {
    let mut load = load(args, subject, large_values::WARM_UP, args.large_seconds);
    load.args(["--clients", &case.clients.to_string()])
        .args(["--connections", &case.connections.to_string()])
        .args(["--value-bytes", &crate::figures::LARGE_VALUE_BYTES.to_string()])
        .args(["--writes-only", "--beside"]);
    figures(run(load)?.first().context("no case")?)
}

fn load(args: &Args, subject: Subject, warm_up: Duration, measured: Duration) -> Command {
    let mut load = Command::new(&args.load);
    load.args(["--failovers", "0", "--warm-up", &warm_up.as_secs_f64().to_string()])
        .args(["--seconds", &measured.as_secs_f64().to_string(), "--server"])
        .arg(args.server(subject))
        .envs(subject.system.log_store().map(|store| ("RAFT_SERVER_LOG_STORE", store)))
        .stdout(Stdio::null());
    load
}

/// Returns the cases.
fn run(mut load: Command) -> anyhow::Result<Vec<Value>> {
    let directory = tempfile::tempdir()?;
    let json = directory.path().join("load.json");
    let status = load.arg("--json").arg(&json).status();
    let status = status.with_context(|| format!("cannot run {}", load.get_program().display()))?;
    ensure!(status.success(), "the load generator failed: {status}");
    let figures: Value = serde_json::from_slice(&std::fs::read(&json)?)?;
    figures["cases"].as_array().cloned().context("no cases")
}

fn figures(case: &Value) -> anyhow::Result<Figures> {
    let number = |name: &str| case[name].as_f64().with_context(|| format!("no {name}"));
    Ok(Figures {
        per_second: number("operations_per_second")?,
        p50_ms: number("p50_ms")?,
        p99_ms: number("p99_ms")?,
        cpu_us: number("nodes_cpu_us_per_operation")?,
        written_bytes: number("nodes_written_bytes_per_operation")?,
        memory_mib: number("largest_node_memory_bytes")? / f64::from(1 << 20),
        beside_p99_ms: number("beside_p99_ms").unwrap_or_default(),
    })
}
