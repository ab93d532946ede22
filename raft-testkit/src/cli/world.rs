//! The commands for the runs of a world.

use std::io;
use std::ops::Range;
use std::path::Path;
use std::process::ExitCode;

use raft_testkit::node_swarm::{WorldPlan, WorldSwarm};
use raft_testkit::trace::files;

use super::error::CommandError;
use super::output;

/// With `shows_pairs` it fails if a feature and a fault have not met.
pub(super) fn search(
    seeds: Range<u64>,
    shows_pairs: bool,
    shrinks: bool,
) -> Result<ExitCode, CommandError> {
    let (statistics, failure) = WorldSwarm::of_seeds(seeds).search();
    if let Some(failure) = failure {
        let failure = if shrinks { failure.shrink() } else { failure };
        let plan = failure
            .save()
            .map_err(|source| CommandError::Io { path: files::directory(), source })?;
        output::print_error(&format!(
            "{failure}repeat it with: raft-testkit repeat {}",
            plan.display()
        ));
        return Ok(ExitCode::FAILURE);
    }
    let pairs = if shows_pairs { statistics.pairs() } else { Vec::new() };
    let lines: String = pairs.iter().map(|(pair, count)| format!("{count:>12} {pair}\n")).collect();
    output::print(&format!("{statistics}{lines}")).map_err(CommandError::Output)?;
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

pub(super) fn print_plan(seed: u64) -> Result<ExitCode, CommandError> {
    let mut text = Vec::new();
    WorldPlan::of_seed(seed).write(&mut text).map_err(CommandError::Output)?;
    output::print(&String::from_utf8_lossy(&text)).map_err(CommandError::Output)?;
    Ok(ExitCode::SUCCESS)
}

pub(super) fn repeat(path: &Path, text: &str, wants_trace: bool) -> Result<ExitCode, CommandError> {
    let io = |source| CommandError::Io { path: path.to_owned(), source };
    if wants_trace {
        return Err(io(io::Error::other("the run of a world has no trace: leave out --to")));
    }
    match WorldSwarm::carry_out(WorldPlan::read(&mut text.as_bytes()).map_err(io)?) {
        Ok(statistics) => {
            output::print(&statistics.to_string()).map_err(CommandError::Output)?;
            Ok(ExitCode::SUCCESS)
        }
        Err(failure) => {
            output::print_error(failure.to_string().trim_end());
            Ok(ExitCode::FAILURE)
        }
    }
}
