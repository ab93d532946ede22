//! Measures the native protocol of `raft-server`, with `load` of the crate `bench`.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context, ensure};
use serde_json::Value;

use crate::figures::Figures;
use crate::plan::{Case, KEYS, Work};

/// Returns the figures of each case. They differ only in their clients, and in whether they write or read.
pub(crate) fn measure(
    load: &Path,
    server: &Path,
    log_store: &str,
    cases: &[Case],
) -> anyhow::Result<Vec<Figures>> {
    let most = cases.iter().max_by_key(|case| case.clients).context("no case")?;
    let clients: BTreeSet<usize> = cases.iter().map(|case| case.clients).collect();
    let clients: Vec<String> = clients.iter().map(ToString::to_string).collect();
    let mut load = Command::new(load);
    load.args(["--failovers", "0", "--clients", &clients.join(",")])
        .args(["--connections", &most.connections().to_string()])
        .args(["--value-bytes", &most.work.value_bytes().to_string()])
        .args(["--warm-up", &most.work.warm_up().as_secs_f64().to_string()])
        .args(["--seconds", &most.measured.as_secs_f64().to_string(), "--server"])
        .arg(server)
        .args(cases.iter().all(|case| case.work != Work::Reads).then_some("--writes-only"))
        .args((most.work == Work::LargeValues).then_some("--beside"))
        .env("RAFT_SERVER_LOG_STORE", log_store)
        .stdout(Stdio::null());
    if most.work.creates_keys() {
        load.args(["--keys", &u64::MAX.to_string()]);
    } else {
        load.args(["--keys", &KEYS.to_string(), "--fill"]);
    }
    let results = run(load)?;
    let of_case = |case: &Case| {
        let kind = if case.work == Work::Reads { "reads" } else { "writes" };
        let found = results.iter().find(|it| it["kind"] == kind && it["clients"] == case.clients);
        figures(found.context("the load generator has left out a case")?)
    };
    cases.iter().map(of_case).collect()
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
        switches: number("nodes_voluntary_switches_per_operation")?,
        syncs: number("syncs_per_operation")?,
        packets: number("packets_per_operation")?,
        written_bytes: number("nodes_written_bytes_per_operation")?,
        memory_mib: number("largest_node_memory_bytes")? / f64::from(1 << 20),
        beside_p99_ms: number("beside_p99_ms").unwrap_or_default(),
    })
}
