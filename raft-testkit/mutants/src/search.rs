//! Random schedules for each mistake, until a rule is violated.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::{Command, ExitCode, Stdio};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

use anyhow::{Result, ensure};

use crate::found::Found;
use crate::services::ServerTests;
use crate::table::{Mutant, Table};
use crate::{copy, replays};

/// The directory of the copy, in the target directory.
const COPY: &str = "mutants/listed";
/// That of the recordings that the mistakes replay.
const RECORDINGS: &str = "mutants/recordings";

/// Which mistakes to try, and for how long.
#[derive(clap::Args, Debug)]
pub(crate) struct Args {
    /// Names of the mistakes to try [default: all]
    names: Vec<String>,
    /// CPU time after which a mistake counts as not found, in seconds
    #[arg(long, default_value_t = 240)]
    seconds: u64,
    /// Seeds after which a mistake in watches or leases counts as not found
    #[arg(long, default_value_t = 500)]
    service_seeds: u64,
}

/// Prints a table of the mistakes and of what found each. Fails if one was not found.
pub(crate) fn run(args: &Args, root: &Path, target: &Path) -> Result<ExitCode> {
    let table = make_copy(root, target)?;
    let cargo = |command| cargo(command, root, target);
    let is_named = |mutant: &Mutant| args.names.is_empty() || args.names.contains(&mutant.name);
    let named: Vec<_> = table.mutants.iter().enumerate().filter(|(_, it)| is_named(it)).collect();
    if named.iter().any(|(_, mutant)| !mutant.in_services) {
        build_runner(root, target)?;
    }
    let has_services = named.iter().any(|(_, mutant)| mutant.in_services);
    let tests = has_services.then(|| ServerTests::build(cargo("test"))).transpose()?;

    let runner = target.join("release/examples/mutant");
    let (tried, mut missed, mut times) = (named.len(), 0, Vec::new());
    println!("| mistake | found by | seed | events | CPU s |\n| --- | --- | --- | --- | --- |");
    let mut searched = search_on_all_cores(&runner, &named, args.seconds)?;
    let is_of_core = |&(_, mutant): &(usize, &Mutant)| table.is_of_core(mutant);
    let of_core: Vec<_> = named.iter().copied().filter(is_of_core).collect();
    for (number, mutant) in named {
        let found = match tests.as_ref().filter(|_| mutant.in_services) {
            Some(tests) => tests.search(number, args.service_seeds)?,
            None => searched.remove(&number),
        };
        match found {
            Some(Found { rule, seed, events, cpu_seconds }) => {
                let events = events.map(|events| events.to_string()).unwrap_or_default();
                println!("| {} | {rule} | {seed} | {events} | {cpu_seconds:.1} |", mutant.mistake);
                times.push(cpu_seconds);
            }
            None => {
                println!("| {} | not found | | | |", mutant.mistake);
                missed += 1;
            }
        }
    }
    times.sort_by(f64::total_cmp);
    let median = times.get(times.len() / 2).copied().unwrap_or_default();
    println!("\n{} of {tried} found, the median in {median:.1} s of CPU time", tried - missed);
    let is_noticed = replays::report(&runner, &target.join(RECORDINGS), &of_core)?;
    // A replay notices most mistakes, which says nothing about a few named ones.
    Ok(if missed == 0 && (is_noticed || !args.names.is_empty()) {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    })
}

/// Fails if a mistake quotes code that has changed, or does not compile.
pub(crate) fn check(root: &Path, target: &Path) -> Result<ExitCode> {
    let table = make_copy(root, target)?;
    let selection = ["-p", "raft-server-service", "-p", "raft-testkit", "-p", "same-features"];
    let status =
        cargo("check", root, target).args(selection).args(["--lib", "--examples"]).status()?;
    ensure!(status.success(), "the copy with the mistakes does not compile");
    println!("{} listed mistakes compile", table.mutants.len());
    Ok(ExitCode::SUCCESS)
}

/// For a program that runs the schedules itself.
pub(crate) fn build(root: &Path, target: &Path) -> Result<ExitCode> {
    make_copy(root, target)?;
    build_runner(root, target).map(|()| ExitCode::SUCCESS)
}

fn build_runner(root: &Path, target: &Path) -> Result<()> {
    let selection = ["--release", "--package", "raft-testkit", "--example", "mutant"];
    let status = cargo("build", root, target).args(selection).status()?;
    ensure!(status.success(), "the copy with the mistakes does not compile");
    Ok(())
}

/// Reads the list, and copies the crates with its mistakes.
fn make_copy(root: &Path, target: &Path) -> Result<Table> {
    let table = Table::read(&root.join("raft-testkit/mutants/mutants.toml"))?;
    for change in &table.changes {
        ensure!(root.join(&change.file).exists(), "{} does not exist", change.file);
    }
    copy::make(root, &target.join(COPY), &mut |file, text| table.change(file, text))?;
    Ok(table)
}

/// A command of cargo for the copy.
fn cargo(command: &str, root: &Path, target: &Path) -> Command {
    let mut cargo = Command::new("cargo");
    cargo.args([command, "--quiet", "--manifest-path"]).arg(target.join(COPY).join("Cargo.toml"));
    // With other flags than those of the repository the dependencies would be compiled again.
    cargo.current_dir(root).env("CARGO_TARGET_DIR", target);
    // `cargo run` has set these. With other values it compiles ring again, and all that depends on it.
    for (name, _) in std::env::vars_os() {
        let has_prefix = |prefix| name.to_string_lossy().starts_with(prefix);
        if has_prefix("CARGO_PKG_") || has_prefix("CARGO_MANIFEST_") {
            cargo.env_remove(name);
        }
    }
    cargo
}

/// Searches the mistakes outside of the services, whose runs use one core each. Returns those that are found.
fn search_on_all_cores(
    runner: &Path,
    named: &[(usize, &Mutant)],
    seconds: u64,
) -> Result<BTreeMap<usize, Found>> {
    let next = AtomicUsize::new(0);
    let work = || -> Result<Vec<_>> {
        let taken = std::iter::from_fn(|| named.get(next.fetch_add(1, Ordering::Relaxed)));
        let mut found = Vec::new();
        for (number, mutant) in taken.filter(|(_, mutant)| !mutant.in_services) {
            found.extend(search(runner, *number, mutant, seconds)?.map(|it| (*number, it)));
        }
        Ok(found)
    };
    thread::scope(|scope| {
        let cores = thread::available_parallelism()?.get();
        let workers: Vec<_> = (0..cores).map(|_| scope.spawn(work)).collect();
        let mut found = BTreeMap::new();
        for worker in workers {
            found.extend(worker.join().expect("a search does not panic")?);
        }
        Ok(found)
    })
}

/// Runs schedules with one mistake until a rule is violated, or for this CPU time.
fn search(runner: &Path, number: usize, mutant: &Mutant, seconds: u64) -> Result<Option<Found>> {
    let kinds = [
        (mutant.with_context, 7),
        (mutant.in_world, 6),
        (mutant.in_shards, 5),
        (mutant.in_life_cycle, 4),
        (mutant.in_groups, 3),
        (mutant.under_control, 2),
        (mutant.in_host, 1),
    ];
    let kind = kinds.into_iter().find_map(|(is_it, kind)| is_it.then_some(kind)).unwrap_or(0);
    let million_of_seeds = if mutant.with_bootstrap { 2 } else { u8::from(mutant.with_witnesses) };
    // The system ends a step that does not end: a mistake in the list, which no rule can find.
    let output = Command::new("sh")
        .args(["-c", "ulimit -t \"$0\" && exec \"$@\"", &(2 * seconds + 10).to_string()])
        .arg(runner)
        .args([seconds.to_string(), kind.to_string(), million_of_seeds.to_string()])
        .args(&mutant.needs)
        .env("RAFT_MUTANT", number.to_string())
        .stderr(Stdio::null())
        .output()?;
    ensure!(
        output.status.success(),
        "the schedules with mistake {number} do not end, or the runner fails: {}",
        output.status
    );
    let line = String::from_utf8(output.stdout)?;
    let mut fields = line.trim_end().splitn(4, '\t');
    let (Some(seed), Some(events), Some(cpu_seconds), Some(rule)) =
        (fields.next(), fields.next(), fields.next(), fields.next())
    else {
        return Ok(None);
    };
    Ok(Some(Found {
        rule: rule.to_owned(),
        seed: seed.parse()?,
        events: Some(events.parse()?),
        cpu_seconds: cpu_seconds.parse()?,
    }))
}
