//! The commands of the program, as an operator uses them.

use anyhow::{Context, ensure};
use bench_kit::Cluster;
use serde_json::Value;
use tokio::process::Command;

/// Runs a command on a cluster. Returns the last line of its output, which is JSON.
pub(crate) async fn on_cluster(cluster: &Cluster, arguments: &[&str]) -> anyhow::Result<Value> {
    let mut command = Command::new(&cluster.setup().server);
    command.args(arguments).arg("--client").arg(cluster.path("client.toml"));
    let output = run(command.args(["--output", "json"])).await?;
    let last = output.lines().last().context("the command prints nothing")?;
    serde_json::from_str(last).with_context(|| format!("the command prints {last}"))
}

/// Runs a command to its end. Returns what it prints.
pub(crate) async fn run(command: &mut Command) -> anyhow::Result<String> {
    let output = command.kill_on_drop(true).output().await?;
    let errors = String::from_utf8_lossy(&output.stderr);
    let reason = errors.lines().last().unwrap_or_default();
    ensure!(output.status.success(), "{}: {reason}", output.status);
    Ok(String::from_utf8(output.stdout)?)
}
