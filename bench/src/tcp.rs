//! Measures the writes a second of three nodes over UDP and over TCP, in alternating turns. Over TCP both the clients
//! and the peers use it. Fails if TCP has less than half of UDP's writes.

use std::num::NonZero;
use std::process::{Command, Stdio};

use anyhow::{Context, ensure};
use bench_kit::report::Report;
use bench_kit::row;
use bench_kit::statistics::{alternate, median, spread};
use clap::Parser;
use serde_json::Value;

const RATIO_MIN: f64 = 0.5;

/// Runs `load` with and without scripts/over_tcp.sh, from the root of the repository.
#[derive(Parser, Debug)]
struct Args {
    /// Turns of each protocol
    #[arg(long, default_value = "3")]
    turns: NonZero<usize>,
    /// Options of `load`
    #[arg(allow_hyphen_values = true)]
    options: Vec<String>,
}

fn main() -> anyhow::Result<()> {
    let args = Args::parse();
    let (load, json) =
        (std::env::current_exe()?.with_file_name("load"), tempfile::NamedTempFile::new()?);
    // TCP begins, so that a missing tool is noticed at once.
    let turns = alternate(args.turns.get(), &mut ["scripts/over_tcp.sh", "env"], |prefix| {
        let mut command = Command::new(prefix);
        command.arg(&load).args(&args.options).args([
            "--writes-only",
            "--failovers",
            "0",
            "--json",
        ]);
        ensure!(
            command.arg(json.path()).stdout(Stdio::null()).status()?.success(),
            "{command:?} failed"
        );
        let report: Value = serde_json::from_slice(&std::fs::read(&json)?)?;
        report["details"].as_array().cloned().context("`load` reports no cases")
    })?;
    let (mut report, mut is_met) = (Report::default(), true);
    report.table("Writes a second; a ratio compares the two runs of one turn");
    for (place, case) in turns[0][0].iter().enumerate() {
        let rate = |turn: &Vec<Value>| turn[place]["figures"]["per_second"].as_f64().unwrap_or(0.0);
        let (tcp, udp) = (turns[0].iter().map(rate), turns[1].iter().map(rate));
        let ratios: Vec<f64> = tcp.clone().zip(udp.clone()).map(|(tcp, udp)| tcp / udp).collect();
        report.row(row![
            "clients" => case["clients"],
            "UDP" => median(udp),
            "TCP" => median(tcp),
            "ratio (least to most)" => spread(&ratios),
        ]);
        is_met &= median(ratios) >= RATIO_MIN;
    }
    report.write("tcp", None)?;
    ensure!(is_met, "a ratio is below {RATIO_MIN}");
    Ok(())
}
