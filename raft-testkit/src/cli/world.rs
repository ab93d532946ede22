//! The commands for the runs of a world.

use std::io;
use std::ops::Range;
use std::path::Path;
use std::process::ExitCode;

use raft_testkit::node_swarm::{WorldFailure, WorldPlan, WorldSwarm};

use super::error::CommandError;
use super::output;

/// For the pairs that are missing, it adds at most one run to so many.
const RUNS_PER_FURTHER_RUN: u64 = 10;
/// It reads at most so many plans to find one such run.
const PLANS_PER_FURTHER_RUN: u64 = 1_000;

/// With `shows_pairs` it fails if a feature and a fault have not met.
pub(super) fn search(
    swarm: &WorldSwarm,
    seeds: &Range<u64>,
    shows_pairs: bool,
    shrinks: bool,
) -> Result<ExitCode, CommandError> {
    let (statistics, failure) = swarm.search();
    let mut pairs = if shows_pairs { statistics.pairs() } else { Vec::new() };
    if let Some(failure) = failure.or_else(|| seek_missing(&mut pairs, seeds)) {
        let failure = if shrinks { failure.shrink() } else { failure };
        let plan = failure.save().map_err(CommandError::of_saving)?;
        output::print_error(&format!(
            "{failure}repeat it with: raft-testkit repeat {}",
            plan.display()
        ));
        return Ok(ExitCode::FAILURE);
    }
    let lines: String = pairs.iter().map(|(pair, count)| format!("{count:>12} {pair}\n")).collect();
    output::print(&format!("{statistics}{lines}"))?;
    let missing = Vec::from_iter(pairs.iter().filter(|it| it.1 == 0).map(|it| it.0.as_str()));
    if missing.is_empty() {
        return Ok(ExitCode::SUCCESS);
    }
    output::print_error(&format!(
        "{} pairs did not occur, such as `{}`: run more seeds",
        missing.len(),
        missing[0]
    ));
    Ok(ExitCode::FAILURE)
}

/// Runs later seeds whose plans have a missing pair. Whether the rarest pairs are among some seeds is a matter of luck.
fn seek_missing(pairs: &mut [(String, u64)], seeds: &Range<u64>) -> Option<WorldFailure> {
    let mut runs_left = seeds.end.saturating_sub(seeds.start) / RUNS_PER_FURTHER_RUN;
    let end = seeds.end.saturating_add(runs_left.saturating_mul(PLANS_PER_FURTHER_RUN));
    for seed in seeds.end..end {
        let mut missing = pairs.iter().filter(|it| it.1 == 0).peekable();
        if runs_left == 0 || missing.peek().is_none() {
            break;
        }
        let plan = WorldPlan::of_seed(seed);
        if missing.any(|(pair, _)| pair.split(": ").all(|name| plan.has(name))) {
            runs_left -= 1;
            let further = match WorldSwarm::carry_out(plan) {
                Ok(statistics) => statistics.pairs(),
                Err(failure) => return Some(*failure),
            };
            pairs.iter_mut().zip(further).for_each(|(sum, (_, count))| sum.1 += count);
        }
    }
    None
}

pub(super) fn print_plan(plan: &WorldPlan) -> Result<ExitCode, CommandError> {
    let mut text = Vec::new();
    plan.write(&mut text).map_err(CommandError::Output)?;
    output::print(&String::from_utf8_lossy(&text))?;
    Ok(ExitCode::SUCCESS)
}

pub(super) fn repeat(path: &Path, text: &str, wants_trace: bool) -> Result<ExitCode, CommandError> {
    let io = |source| CommandError::Io { path: path.to_owned(), source };
    if wants_trace {
        return Err(io(io::Error::other("the run of a world has no trace: leave out --to")));
    }
    let verdict = WorldSwarm::carry_out(WorldPlan::read(&mut text.as_bytes()).map_err(io)?);
    output::conclude(verdict.map_err(|it| it.to_string().trim_end().to_owned()))
}
