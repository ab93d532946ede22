//! `record save`: the recordings of all members in one file.

use std::path::PathBuf;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use clap::{Args, Subcommand};
use raft_core::{Node, Term, recording};
use raft_server_protocol::wire::RecordedMoment;

use super::admin::AdminArgs;
use super::each_node::at_each_node;
use super::etcd_ports::OpenEtcd;
use super::outcome::{Ended, VerbError, exit_codes};
use super::snapshot::{check_new, file_error};
use crate::new_files::{PRIVATE, publish};
use crate::output::Printer;

#[derive(Subcommand, Debug)]
pub(crate) enum RecordCommand {
    /// Collect the recordings of all members that respond into a file for `raft-testkit replay`
    #[command(after_help = exit_codes())]
    Save(SaveArgs),
}

#[derive(Args, Debug)]
pub(crate) struct SaveArgs {
    /// The file to write, which must not exist
    #[arg(default_value = "incident.recording")]
    file: PathBuf,
    /// What the members saved about the election of this term [default: what they have in memory]
    #[arg(long)]
    term: Option<u64>,
    /// What they saved about this time, in UTC as in the log: 2026-03-01T03:12:00Z
    #[arg(long, value_name = "TIME", value_parser = utc_time, conflicts_with = "term")]
    at: Option<SystemTime>,
    #[command(flatten)]
    cluster: AdminArgs,
}

pub(crate) async fn run(
    RecordCommand::Save(args): RecordCommand,
    etcd: OpenEtcd,
) -> Result<Ended, VerbError> {
    let SaveArgs { file, term, at, cluster } = args;
    check_new(&file)?;
    let millis = at.map(|at| at.duration_since(UNIX_EPOCH).unwrap_or_default().as_millis());
    let moment = match (term, millis.and_then(|millis| u64::try_from(millis).ok())) {
        (Some(term), _) => RecordedMoment::Election(Term(term)),
        (None, Some(millis)) => RecordedMoment::UnixMilliseconds(millis),
        (None, None) => RecordedMoment::Now,
    };
    let admin = cluster.open(etcd)?;
    let request = async |address: &str| {
        let recording = admin.recording(address, moment).await?;
        let status = admin.status_of(address).await.ok();
        Ok((Bytes::from(recording), status.map(|status| status.term)))
    };
    let (mut all, mut lengths, mut is_found) = (Vec::new(), Vec::new(), false);
    for (address, response) in at_each_node(&admin, request).await {
        let length = response.map(|(recording, last_term)| {
            all.extend_from_slice(&recording);
            is_found = is_found || may_have(&recording, last_term, moment);
            recording.len()
        });
        lengths.push((address, length));
    }
    let is_written = !all.is_empty();
    if is_written {
        publish(&file, &all, PRIVATE).map_err(|error| file_error(&file, &error))?;
    }
    let options = match (term, at) {
        (Some(term), _) if is_found => format!(" --term {term}"),
        (None, Some(at)) if is_found => format!(" --at {}", humantime::format_rfc3339_millis(at)),
        _ => String::new(),
    };
    let written = is_written.then_some((file.as_path(), options.as_str()));
    Printer::new(cluster.output()).recordings(written, &lengths).map_err(VerbError::Print)?;
    match (is_written, is_found) {
        (true, true) => Ok(Ended::Done),
        (true, false) => Err(VerbError::NotRecorded),
        (false, _) => Err(VerbError::NoRecording),
    }
}

/// False if the recording of a node begins after the moment, or the node has not reached it.
fn may_have(recording: &Bytes, last_term: Option<Term>, moment: RecordedMoment) -> bool {
    let Ok(contents) = recording::read(recording.clone()) else { return true };
    let mut parts = contents.parts.iter();
    if let RecordedMoment::Election(term) = moment {
        let is_before =
            |(node, _): (Node, _)| (node.term(), node.leader().is_some()) < (term, true);
        let is_reached = term.get() > 0 && last_term.is_none_or(|last| term <= last);
        is_reached && parts.any(|part| part.open().is_ok_and(is_before))
    } else if let RecordedMoment::UnixMilliseconds(millis) = moment {
        let time = Duration::from_millis(millis);
        parts.any(|part| {
            let length = Duration::from_nanos(part.label.now.0.saturating_sub(part.began.0));
            part.label
                .unix_time
                .is_none_or(|end| (end.saturating_sub(length)..=end).contains(&time))
        })
    } else {
        true
    }
}

fn utc_time(text: &str) -> Result<SystemTime, String> {
    let expected = |_| "write a date and a time in UTC, such as 2026-03-01T03:12:00Z".to_owned();
    humantime::parse_rfc3339_weak(text).map_err(expected)
}
