//! Carries out the commands.

use std::fs::File;
use std::io::BufReader;
use std::ops::Range;
use std::path::Path;
use std::process::ExitCode;

use clap::Parser as _;
use raft_testkit::node_swarm::{GroupSwarm, NodePlan, NodeSwarm, OperatorSwarm, ShardSwarm};
use raft_testkit::script::{self, RunError};
use raft_testkit::swarm::Swarm;
use raft_testkit::trace::format::Format;
use raft_testkit::trace::record::Trace;
use raft_testkit::trace::{diff, documents, files};

use super::arguments::{Arguments, Command};
use super::error::CommandError;
use super::rendering::{OutputOptions, print_causes, render};
use super::{output, replay, world};

/// Carries out the command in the arguments of the process.
pub(crate) fn run() -> ExitCode {
    match dispatch(Arguments::parse().command) {
        Ok(code) => code,
        Err(error) => {
            output::print_error(&error.to_string());
            ExitCode::from(2)
        }
    }
}

fn dispatch(command: Command) -> Result<ExitCode, CommandError> {
    match command {
        Command::Run { file, to, output } => run_scenario(&file, to, output),
        Command::Render { trace, to, output } => {
            render(&read(&trace)?, to, output)?;
            Ok(ExitCode::SUCCESS)
        }
        Command::Why { trace, record } => print_causes(&read(&trace)?, &trace, record),
        Command::Replay(args) => replay::run(args),
        Command::Docs { traces, out } => docs(&traces, &out),
        Command::Diff { a, b } => compare(&a, &b),
        Command::Swarm { seeds, plan: true, .. } => world::print_plan(seeds.start),
        Command::Swarm { seeds, world: true, pairs, shrink, .. } => {
            world::search(seeds, pairs, shrink)
        }
        Command::Swarm { seeds, operator: true, in_world, .. } => {
            swarm_with_operator(seeds, in_world)
        }
        Command::Swarm { seeds, shards: true, .. } => swarm_of_shards(seeds),
        Command::Swarm { seeds, groups: true, in_world, .. } => swarm_of_groups(seeds, in_world),
        Command::Swarm { seeds, cores: false, in_world, .. } => swarm(seeds, in_world),
        Command::Swarm { seeds, cores: true, .. } => swarm_of_cores(seeds),
        Command::Repeat { plan, to, output } => repeat(&plan, to, output),
    }
}

fn swarm(seeds: Range<u64>, in_world: bool) -> Result<ExitCode, CommandError> {
    let swarm = NodeSwarm::of_seeds(seeds);
    let swarm = if in_world { swarm.in_world() } else { swarm };
    match swarm.search() {
        (statistics, None) => {
            output::print(&statistics.to_string()).map_err(CommandError::Output)?;
            Ok(ExitCode::SUCCESS)
        }
        (_, Some(failure)) => {
            let failure = swarm.shrink(failure);
            let plan = failure
                .save()
                .map_err(|source| CommandError::Io { path: files::directory(), source })?;
            let repeat = format!("repeat it with: raft-testkit repeat {}", plan.display());
            output::print_error(&format!("{failure}{repeat}"));
            Ok(ExitCode::FAILURE)
        }
    }
}

fn swarm_of_groups(seeds: Range<u64>, in_world: bool) -> Result<ExitCode, CommandError> {
    let swarm = GroupSwarm::of_seeds(seeds);
    let (statistics, failure) = if in_world { swarm.in_world() } else { swarm }.search();
    let Some(failure) = failure else {
        output::print(&statistics.to_string()).map_err(CommandError::Output)?;
        return Ok(ExitCode::SUCCESS);
    };
    let paths =
        failure.save().map_err(|source| CommandError::Io { path: files::directory(), source })?;
    let paths: Vec<_> = paths.iter().map(|path| path.display().to_string()).collect();
    output::print_error(&format!("{failure}traces:\n{}", paths.join("\n")));
    Ok(ExitCode::FAILURE)
}

fn swarm_of_shards(seeds: Range<u64>) -> Result<ExitCode, CommandError> {
    let (statistics, failure) = ShardSwarm::of_seeds(seeds).search();
    if let Some(failure) = failure {
        output::print_error(&failure.to_string());
        return Ok(ExitCode::FAILURE);
    }
    output::print(&statistics.to_string()).map_err(CommandError::Output)?;
    Ok(ExitCode::SUCCESS)
}

fn swarm_with_operator(seeds: Range<u64>, in_world: bool) -> Result<ExitCode, CommandError> {
    let swarm = OperatorSwarm::of_seeds(seeds);
    let (statistics, failure) = if in_world { swarm.in_world() } else { swarm }.search();
    if let Some(failure) = failure {
        output::print_error(&failure.to_string());
        return Ok(ExitCode::FAILURE);
    }
    output::print(&statistics.to_string()).map_err(CommandError::Output)?;
    Ok(ExitCode::SUCCESS)
}

fn swarm_of_cores(seeds: Range<u64>) -> Result<ExitCode, CommandError> {
    // A failing run panics with a report, which is in the failure too.
    std::panic::set_hook(Box::new(|_| {}));
    match Swarm::of_seeds(seeds).repeated_by("raft-testkit swarm --cores").search() {
        (statistics, None) => {
            output::print(&statistics.to_string()).map_err(CommandError::Output)?;
            Ok(ExitCode::SUCCESS)
        }
        (_, Some(failure)) => {
            output::print_error(&format!("seed {} fails\n{}", failure.seed, failure.report));
            Ok(ExitCode::FAILURE)
        }
    }
}

fn repeat(
    path: &Path,
    to: Option<Format>,
    options: OutputOptions,
) -> Result<ExitCode, CommandError> {
    let io = |source| CommandError::Io { path: path.to_owned(), source };
    let text = std::fs::read_to_string(path).map_err(io)?;
    if text.contains("\"setup\"") {
        return world::repeat(path, &text, to.is_some());
    }
    let plan = NodePlan::read(&mut text.as_bytes()).map_err(io)?;
    let swarm = NodeSwarm::of_seeds(0..0);
    if let Some(format) = to {
        render(&swarm.trace(&plan), format, options)?;
        return Ok(ExitCode::SUCCESS);
    }
    match swarm.carry_out(plan) {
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

fn run_scenario(
    path: &Path,
    to: Option<Format>,
    options: OutputOptions,
) -> Result<ExitCode, CommandError> {
    // A failing statement panics with a report, which is in the error too.
    std::panic::set_hook(Box::new(|_| {}));
    match (script::run_file(path), to) {
        (Ok(cluster), Some(format)) => render(&cluster.trace(), format, options)?,
        (Ok(cluster), None) => {
            let records = cluster.trace().records.len();
            let text = format!("{}: passed, {records} records\n", path.display());
            output::print(&text).map_err(CommandError::Output)?;
        }
        (Err(error @ (RunError::Failed { .. } | RunError::GoldenTable { .. })), _) => {
            output::print_error(&error.to_string());
            return Ok(ExitCode::FAILURE);
        }
        (Err(error), _) => return Err(error.into()),
    }
    Ok(ExitCode::SUCCESS)
}

fn docs(traces: &Path, out: &Path) -> Result<ExitCode, CommandError> {
    let summary = documents::write(&documents::read_directory(traces)?, out)?;
    let text = format!(
        "{}: {} scenarios; {} features tested, {} not tested\n",
        summary.index.display(),
        summary.scenarios,
        summary.tested,
        summary.untested,
    );
    output::print(&text).map_err(CommandError::Output)?;
    Ok(ExitCode::SUCCESS)
}

fn compare(a: &Path, b: &Path) -> Result<ExitCode, CommandError> {
    let difference = diff::compare(&read(a)?, &read(b)?);
    output::print(&difference.text).map_err(CommandError::Output)?;
    Ok(ExitCode::from(u8::from(!difference.equal)))
}

fn read(path: &Path) -> Result<Trace, CommandError> {
    let result = if path == Path::new("-") {
        Trace::read(&mut std::io::stdin().lock())
    } else {
        let file = File::open(path)
            .map_err(|source| CommandError::Io { path: path.to_owned(), source })?;
        Trace::read(&mut BufReader::new(file))
    };
    result.map_err(|source| CommandError::Trace { path: path.to_owned(), source })
}
