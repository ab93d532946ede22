//! Carries out the commands.

use std::fs::File;
use std::io::BufReader;
use std::ops::Range;
use std::path::Path;
use std::process::ExitCode;

use clap::Parser as _;
use raft_testkit::node_swarm::{
    GroupSwarm, NodePlan, NodeSwarm, OperatorSwarm, Runner, ShardSwarm, WorldSwarm,
};
use raft_testkit::script::{self, RunError};
use raft_testkit::swarm::Swarm;
use raft_testkit::trace::format::Format;
use raft_testkit::trace::record::Trace;
use raft_testkit::trace::{diff, documents};

use super::arguments::{Arguments, Command, SwarmArguments};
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
        Command::Swarm(arguments) => swarm(arguments),
        Command::Repeat { plan, to, output } => repeat(&plan, to, output),
    }
}

fn swarm(arguments: SwarmArguments) -> Result<ExitCode, CommandError> {
    let SwarmArguments { seeds, cores, groups, operator, shards, service, .. } = arguments;
    if arguments.world || arguments.in_world {
        let flags = [
            (cores, Runner::Cores),
            (groups, Runner::Groups),
            (operator, Runner::Operator),
            (shards, Runner::Shards),
            (service, Runner::Service),
            (arguments.in_world, Runner::Nodes),
        ];
        let mut swarm = WorldSwarm::of_seeds(seeds.clone());
        if let Some((_, runner)) = flags.into_iter().find(|&(is_set, _)| is_set) {
            swarm = swarm.runner(runner);
        }
        if arguments.plan {
            return world::print_plan(&swarm.plan(seeds.start));
        }
        world::search(&swarm, &seeds, arguments.pairs, arguments.shrink)
    } else if cores {
        swarm_of_cores(seeds)
    } else if groups {
        swarm_of_groups(seeds)
    } else if operator {
        conclude_search(OperatorSwarm::of_seeds(seeds).search(), |it| Ok(it.to_string()))
    } else if shards {
        conclude_search(ShardSwarm::of_seeds(seeds).search(), |it| Ok(it.to_string()))
    } else {
        swarm_of_nodes(seeds)
    }
}

fn swarm_of_nodes(seeds: Range<u64>) -> Result<ExitCode, CommandError> {
    let swarm = NodeSwarm::of_seeds(seeds);
    conclude_search(swarm.search(), |failure| {
        let failure = swarm.shrink(failure);
        let plan = failure.save().map_err(CommandError::of_saving)?;
        Ok(format!("{failure}repeat it with: raft-testkit repeat {}", plan.display()))
    })
}

fn swarm_of_groups(seeds: Range<u64>) -> Result<ExitCode, CommandError> {
    conclude_search(GroupSwarm::of_seeds(seeds).search(), |failure| {
        let paths = failure.save().map_err(CommandError::of_saving)?;
        let paths: Vec<_> = paths.iter().map(|path| path.display().to_string()).collect();
        Ok(format!("{failure}traces:\n{}", paths.join("\n")))
    })
}

fn swarm_of_cores(seeds: Range<u64>) -> Result<ExitCode, CommandError> {
    // A failing run panics with a report, which is in the failure too.
    std::panic::set_hook(Box::new(|_| {}));
    let swarm = Swarm::of_seeds(seeds).repeated_by("raft-testkit swarm --cores");
    conclude_search(swarm.search(), |it| Ok(format!("seed {} fails\n{}", it.seed, it.report)))
}

/// Prints the statistics of a search, or the report of its failure.
fn conclude_search<Failure>(
    (statistics, failure): (impl ToString, Option<Failure>),
    report: impl FnOnce(Failure) -> Result<String, CommandError>,
) -> Result<ExitCode, CommandError> {
    output::conclude(failure.map(report).transpose()?.map_or(Ok(statistics), Err))
}

fn repeat(
    path: &Path,
    to: Option<Format>,
    options: OutputOptions,
) -> Result<ExitCode, CommandError> {
    let io = |source| CommandError::Io { path: path.to_owned(), source };
    let text = std::fs::read_to_string(path).map_err(io)?;
    // More than one, since any of them may be misspelt.
    let fields_of_world = ["\"setup\"", "\"runner\"", "\"deployment\"", "\"at_leader\""];
    if fields_of_world.iter().any(|it| text.contains(it)) {
        return world::repeat(path, &text, to.is_some());
    }
    let plan = NodePlan::read(&mut text.as_bytes()).map_err(io)?;
    let swarm = NodeSwarm::of_seeds(0..0);
    if let Some(format) = to {
        render(&swarm.trace(&plan), format, options)?;
        return Ok(ExitCode::SUCCESS);
    }
    output::conclude(swarm.carry_out(plan).map_err(|it| it.to_string().trim_end().to_owned()))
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
            output::print(&text)?;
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
    output::print(&text)?;
    Ok(ExitCode::SUCCESS)
}

fn compare(a: &Path, b: &Path) -> Result<ExitCode, CommandError> {
    let difference = diff::compare(&read(a)?, &read(b)?);
    output::print(&difference.text)?;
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
