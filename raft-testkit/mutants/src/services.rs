//! The random runs of watches and leases, which are a test of raft-server-daemon.

use std::fs;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};

use crate::found::Found;

const TEST: &str = "simulated::watches_miss_nothing_and_no_lease_expires_early_whatever_fails";

/// The test program of the copy.
pub(crate) struct ServerTests(PathBuf);

impl ServerTests {
    /// Builds it with `cargo test`.
    pub(crate) fn build(mut cargo: Command) -> Result<Self> {
        cargo.args([
            "-p",
            "raft-server-daemon",
            "-p",
            "same-features",
            "--test",
            "main",
            "--no-run",
        ]);
        cargo.arg("--message-format=json-render-diagnostics").stderr(Stdio::inherit());
        let output = cargo.output()?;
        ensure!(output.status.success(), "the copy with the mistakes does not compile");
        let messages = String::from_utf8(output.stdout)?;
        let program = between(&messages, "\"executable\":\"", &['"']);
        Ok(Self(program.context("cargo names no test program")?.into()))
    }

    /// Runs seeds with one mistake until a rule is violated. The CPU time includes one repetition of that run.
    pub(crate) fn search(&self, number: usize, seeds: u64) -> Result<Option<Found>> {
        let before = cpu_seconds_of_children()?;
        let output = Command::new(&self.0)
            .args([TEST, "--exact"])
            .env("CLIENT_SEEDS", seeds.to_string())
            .env("CLIENT_UNSIMPLIFIED", "1")
            .env("RAFT_MUTANT", number.to_string())
            .output()?;
        let report = String::from_utf8_lossy(&output.stdout);
        if output.status.success() {
            ensure!(report.contains(" 1 passed"), "raft-server-daemon has no test {TEST}");
            return Ok(None);
        }
        // What follows a colon concerns this seed.
        let rule = between(&report, "a run fails: ", &[':', '\n']);
        let seed = between(&report, "repeat it with CLIENT_SEED=", &[' ', '\n']);
        let (rule, seed) = rule.zip(seed).with_context(|| {
            format!("the test fails with mistake {number}, but names no rule:\n{report}")
        })?;
        let cpu_seconds = cpu_seconds_of_children()? - before;
        Ok(Some(Found { rule: rule.to_owned(), seed: seed.parse()?, events: None, cpu_seconds }))
    }
}

fn between<'a>(text: &'a str, before: &str, ends: &[char]) -> Option<&'a str> {
    text.split_once(before)?.1.split(ends).next()
}

/// The CPU time of the processes that this one has waited for, and of theirs.
fn cpu_seconds_of_children() -> Result<f64> {
    let stat = fs::read_to_string("/proc/self/stat")?;
    let (_, fields) = stat.rsplit_once(") ").context("/proc/self/stat has no name")?;
    // cutime and cstime, in hundredths of a second.
    let ticks = fields.split(' ').skip(13).take(2).map(str::parse::<f64>);
    Ok(ticks.sum::<Result<f64, _>>()? / 100.0)
}
