//! `record save`: the recordings of all members in one file.

use std::path::PathBuf;
use std::time::{SystemTime, UNIX_EPOCH};

use clap::{Args, Subcommand};
use raft_core::Term;
use raft_server_protocol::wire::RecordedMoment;

use super::cluster_args::ClusterArgs;
use super::each_node::at_each_node;
use super::outcome::{EXIT_CODES, Ended, VerbError};
use super::snapshot::{check_new, file_error};
use crate::new_files::{PRIVATE, publish};
use crate::output::Printer;

#[derive(Subcommand, Debug)]
pub(crate) enum RecordCommand {
    /// Collect the recordings of all members that respond into a file for `raft-testkit replay`
    #[command(after_help = EXIT_CODES)]
    Save(SaveArgs),
}

#[derive(Args, Debug)]
pub(crate) struct SaveArgs {
    /// The file to write, which must not exist
    #[arg(default_value = "incident.recording")]
    file: PathBuf,
    /// What the members saved about the election of this term [default: the last minutes]
    #[arg(long)]
    term: Option<u64>,
    /// What they saved about this time, in UTC as in the log: 2026-03-01T03:12:00Z
    #[arg(long, value_name = "TIME", value_parser = utc_time, conflicts_with = "term")]
    at: Option<SystemTime>,
    #[command(flatten)]
    cluster: ClusterArgs,
}

pub(crate) async fn run(RecordCommand::Save(args): RecordCommand) -> Result<Ended, VerbError> {
    let SaveArgs { file, term, at, cluster } = args;
    check_new(&file)?;
    let millis = at.map(|at| at.duration_since(UNIX_EPOCH).unwrap_or_default().as_millis());
    let moment = match (term, millis.and_then(|millis| u64::try_from(millis).ok())) {
        (Some(term), _) => RecordedMoment::Election(Term(term)),
        (None, Some(millis)) => RecordedMoment::UnixMilliseconds(millis),
        (None, None) => RecordedMoment::Now,
    };
    let mut recordings =
        at_each_node(&cluster, async |client, address| client.recording(address, moment).await)
            .await?;
    let mut all = Vec::new();
    let lengths = recordings.drain(..).map(|(address, recording)| {
        (address, recording.inspect(|bytes| all.extend_from_slice(bytes)).map(|bytes| bytes.len()))
    });
    let lengths: Vec<_> = lengths.collect();
    let is_written = !all.is_empty();
    if is_written {
        publish(&file, &all, PRIVATE).map_err(|error| file_error(&file, &error))?;
    }
    let options = match (term, at) {
        (Some(term), _) => format!(" --term {term}"),
        (None, Some(at)) => format!(" --at {}", humantime::format_rfc3339(at)),
        (None, None) => String::new(),
    };
    let written = is_written.then_some((file.as_path(), options.as_str()));
    Printer::new(cluster.output).recordings(written, &lengths).map_err(VerbError::Print)?;
    if is_written { Ok(Ended::Done) } else { Err(VerbError::NoRecording) }
}

fn utc_time(text: &str) -> Result<SystemTime, String> {
    let expected = |_| "write a date and a time in UTC, such as 2026-03-01T03:12:00Z".to_owned();
    humantime::parse_rfc3339_weak(text).map_err(expected)
}
