//! The arguments of the command line.

use std::ops::Range;
use std::path::PathBuf;

use clap::{Parser, Subcommand};
use raft_testkit::trace::format::Format;

use super::rendering::{OutputOptions, format_help};
use super::replay::ReplayArgs;

/// Runs scenarios of Raft clusters and replays recordings; renders, explains and compares their traces.
///
/// Exit codes: 0 success; 1 a scenario fails, traces differ, or a replay differs or violates a rule; 2 wrong arguments, or a file that
/// cannot be read, written or parsed.
#[derive(Debug, Parser)]
#[command(name = "raft-testkit", version)]
pub(crate) struct Arguments {
    #[command(subcommand)]
    pub(crate) command: Command,
}

/// The subcommands.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Runs a scenario file and reports whether every expectation holds.
    ///
    /// With UPDATE=1 in the environment it replaces the golden table of the file.
    Run {
        /// The scenario file (.raft).
        file: PathBuf,
        /// Renders the trace of the run in this format.
        #[arg(long, value_name = "FORMAT", help = format_help("Renders the trace of the run in this format"))]
        to: Option<Format>,
        #[command(flatten)]
        output: OutputOptions,
    },
    /// Renders a trace in another format.
    Render {
        /// The trace (.jsonl), or - for standard input.
        trace: PathBuf,
        /// The format.
        #[arg(long, value_name = "FORMAT", default_value = "term", help = format_help("The format"))]
        to: Format,
        #[command(flatten)]
        output: OutputOptions,
    },
    /// Prints the chain of causes of a record.
    Why {
        /// The trace (.jsonl), or - for standard input.
        trace: PathBuf,
        /// The number of the record.
        record: u64,
    },
    /// Replays a recording of real nodes, explains an incident in it, and shows its trace.
    Replay(ReplayArgs),
    /// Writes a page for each trace of a directory, and the matrix of features and scenarios.
    Docs {
        /// The directory of the traces (*.jsonl).
        #[arg(long, value_name = "DIRECTORY")]
        traces: PathBuf,
        /// The directory of the documents; created if it does not exist.
        #[arg(long, value_name = "DIRECTORY")]
        out: PathBuf,
    },
    /// Runs whole nodes at random in virtual time, one run for each seed, and checks what they do.
    Swarm(SwarmArguments),
    /// Carries out the plan of a random run of whole nodes or of a world, which `swarm` writes for a run that fails.
    Repeat {
        /// The plan.
        plan: PathBuf,
        /// Renders the trace of the run in this format.
        #[arg(long, value_name = "FORMAT", help = format_help("Renders the trace of a run of whole nodes in this format"))]
        to: Option<Format>,
        #[command(flatten)]
        output: OutputOptions,
    },
    /// Compares what happened in two traces; record numbers and times are ignored.
    Diff {
        /// The first trace (.jsonl).
        a: PathBuf,
        /// The second trace (.jsonl).
        b: PathBuf,
    },
}

#[derive(Debug, clap::Args)]
pub(super) struct SwarmArguments {
    /// The seeds, without the last one.
    #[arg(long, value_name = "FROM..TO", default_value = "0..2000", value_parser = seed_range)]
    pub(super) seeds: Range<u64>,
    /// Runs the cores of nodes alone: many more messages in the same time.
    #[arg(long)]
    pub(super) cores: bool,
    /// Runs hosts of many groups.
    #[arg(long, conflicts_with = "cores")]
    pub(super) groups: bool,
    /// Runs nodes and hosts with an operator who makes mistakes.
    #[arg(long, conflicts_with_all = ["cores", "groups"])]
    pub(super) operator: bool,
    /// Runs shards that split, merge and move.
    #[arg(long, conflicts_with_all = ["cores", "groups", "operator"])]
    pub(super) shards: bool,
    /// Draws the deployment too, and checks progress and reports during the faults.
    #[arg(long, group = "with_plans", conflicts_with_all = ["cores", "groups", "operator", "shards"])]
    pub(super) world: bool,
    /// Adds faults of the world to the runs of nodes, or to those that another flag selects.
    #[arg(long, group = "with_plans")]
    pub(super) in_world: bool,
    /// Runs a typed service with the checks of a `ServiceTest`. Needs --in-world.
    #[arg(long, requires = "in_world", conflicts_with_all = ["cores", "groups", "operator", "shards", "world"])]
    pub(super) service: bool,
    /// Prints how often each feature has met each fault, and fails if a possible pair is missing.
    #[arg(long, requires = "world", conflicts_with_all = ["in_world", "cores", "groups", "operator", "shards", "service"])]
    pub(super) pairs: bool,
    /// Looks for a shorter plan that fails in the same way, which takes up to some minutes. Needs --world or --in-world.
    #[arg(long, requires = "with_plans")]
    pub(super) shrink: bool,
    /// Prints the plan of the first seed, for `repeat`, and runs nothing. Needs --world or --in-world.
    #[arg(long, requires = "with_plans", conflicts_with_all = ["pairs", "shrink"])]
    pub(super) plan: bool,
}

fn seed_range(text: &str) -> Result<Range<u64>, String> {
    let range = text.split_once("..").and_then(|(from, to)| {
        let range = from.parse().ok()?..to.parse().ok()?;
        (!range.is_empty()).then_some(range)
    });
    range.ok_or_else(|| "write two numbers, the smaller one first, such as 0..2000".to_owned())
}
