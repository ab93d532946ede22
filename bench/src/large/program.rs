//! The commands of the program, as an operator uses them.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use bench::cluster::{Cluster, Setup};
use serde_json::Value;
use tokio::process::Command;

/// `raft-server` with a client file.
#[derive(Debug)]
pub(crate) struct Program {
    pub(crate) server: PathBuf,
    client_file: PathBuf,
}

impl Program {
    /// Writes the client file into the directory of the cluster, which has the certificate.
    pub(crate) fn new(setup: &Setup, dir: &Path, cluster: &Cluster) -> anyhow::Result<Self> {
        let endpoints: Vec<_> = (0..setup.nodes)
            .map(|place| Ok(cluster.client_address(place)?.to_string()))
            .collect::<anyhow::Result<_>>()?;
        Self::with_endpoints(&setup.server, &dir.join("client.toml"), &endpoints)
    }

    pub(crate) fn with_endpoints(
        server: &Path,
        client_file: &Path,
        endpoints: &[String],
    ) -> anyhow::Result<Self> {
        let text = format!(
            "endpoints = {endpoints:?}\nca = \"ca.pem\"\ncertificate = \"client.pem\"\n\
             key = \"client.key\"\n"
        );
        fs::write(client_file, text)?;
        Ok(Self { server: server.to_owned(), client_file: client_file.to_owned() })
    }

    /// Runs a command on the cluster. Returns the last line of its output, which is JSON.
    pub(crate) async fn on_cluster(&self, arguments: &[&str]) -> anyhow::Result<Value> {
        let mut command = Command::new(&self.server);
        command.args(arguments).arg("--client").arg(&self.client_file).args(["--output", "json"]);
        let output = run(&mut command).await?;
        let last = output.lines().last().context("the command prints nothing")?;
        serde_json::from_str(last).with_context(|| format!("the command prints {last}"))
    }
}

/// Runs a command to its end. Returns what it prints.
pub(crate) async fn run(command: &mut Command) -> anyhow::Result<String> {
    let output = command.kill_on_drop(true).output().await?;
    let errors = String::from_utf8_lossy(&output.stderr);
    let reason = errors.lines().last().unwrap_or_default();
    ensure!(output.status.success(), "{}: {reason}", output.status);
    Ok(String::from_utf8(output.stdout)?)
}
