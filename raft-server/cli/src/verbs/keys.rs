//! `put`, `get`, `del` and `range`.

use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;
use std::time::Duration;

use bytes::Bytes;
use clap::Args;
use raft_server_client::{Client, Error, Read, Revisioned};
use raft_server_operations::config::Span;
use raft_server_operations::terminal::stderr::note;
use raft_server_program::verbs::{ClusterArgs, Ended, VerbError, repeat};
use raft_server_protocol::commands::{
    DeleteRange, KeyRange, Limits, Projection, Put, RangeRequest, RangeResult, Revision,
    StoreRefusal,
};
use raft_server_protocol::wire::{Consistency, LeaseId};

use super::deletion;
use super::leases::lease_id;
use super::stdin::{self, Wanted};
use crate::output::{Format, connect};

#[derive(Args, Debug)]
pub(crate) struct PutArgs {
    /// The key
    #[arg(allow_negative_numbers = true)]
    key: OsString,
    /// The value [default: standard input]
    #[arg(allow_negative_numbers = true)]
    value: Option<OsString>,
    /// Print the previous version of the key
    #[arg(long)]
    prev: bool,
    /// Delete the key when this lease ends
    #[arg(long, value_name = "ID", value_parser = lease_id)]
    lease: Option<LeaseId>,
    #[command(flatten)]
    cluster: ClusterArgs,
}

#[derive(Args, Debug)]
pub(crate) struct GetArgs {
    /// The key
    #[arg(allow_negative_numbers = true)]
    key: OsString,
    #[command(flatten)]
    read: ReadArgs,
    #[command(flatten)]
    cluster: ClusterArgs,
}

#[derive(Args, Debug)]
pub(crate) struct DelArgs {
    /// The key, or the start of the range
    #[arg(required_unless_present_any = ["prefix", "all"], allow_negative_numbers = true)]
    key: Option<OsString>,
    /// Delete all keys that start with PREFIX or, without it, with KEY; if they are too many for one
    /// command, in steps
    #[arg(long, value_name = "PREFIX", num_args = 0..=1, conflicts_with = "range_end")]
    prefix: Option<Option<OsString>>,
    /// Delete all keys from KEY to END, without END; if they are too many, in steps
    #[arg(long, value_name = "END", requires = "key")]
    range_end: Option<OsString>,
    /// Permit an empty prefix, or an empty start of the range. Alone: delete every key
    #[arg(long)]
    all: bool,
    /// Print the deleted keys
    #[arg(long)]
    prev: bool,
    #[command(flatten)]
    cluster: ClusterArgs,
}

#[derive(Args, Debug)]
pub(crate) struct RangeArgs {
    /// The first key [default: the first key of the store]
    #[arg(allow_negative_numbers = true)]
    start: Option<OsString>,
    /// The end of the range, excluded [default: the end of the store]
    #[arg(allow_negative_numbers = true)]
    end: Option<OsString>,
    /// Get all keys that start with PREFIX or, without it, with START
    #[arg(long, value_name = "PREFIX", num_args = 0..=1, conflicts_with = "end")]
    prefix: Option<Option<OsString>>,
    /// Maximum number of keys
    #[arg(long, value_name = "N")]
    limit: Option<u64>,
    /// Print keys without their values
    #[arg(long)]
    keys_only: bool,
    /// Print only the number of keys; the node reads all of them
    #[arg(long, conflicts_with_all = ["keys_only", "limit"])]
    count_only: bool,
    #[command(flatten)]
    read: ReadArgs,
    #[command(flatten)]
    cluster: ClusterArgs,
}

/// The revision and the consistency of a read.
#[derive(Args, Debug)]
struct ReadArgs {
    /// Read at this revision of the store
    #[arg(long, value_name = "N")]
    revision: Option<u64>,
    /// Read from the state of any node, which may be stale
    #[arg(long)]
    serializable: bool,
    /// Read from the state of any node that is at most this old, such as 500ms
    #[arg(long, value_name = "AGE", conflicts_with = "serializable")]
    staleness_max: Option<Span>,
    /// Let a leader with a lease respond without messages to the other nodes
    #[arg(long, conflicts_with_all = ["serializable", "staleness_max"])]
    leased: bool,
}

impl ReadArgs {
    fn consistency(&self) -> Consistency {
        match self.staleness_max {
            Some(Span(age)) => {
                let millis = u64::try_from(age.as_millis()).unwrap_or(u64::MAX);
                Consistency::Bounded { staleness_ms_max: millis }
            }
            None if self.serializable => Consistency::Serializable,
            None if self.leased => Consistency::Leased,
            None => Consistency::Linearizable,
        }
    }

    /// Reports how old the state may be, if there is a limit to that, and returns it.
    fn report_age(&self, staleness: Option<Duration>) -> Option<Duration> {
        let age = self.staleness_max.and(staleness)?;
        note(format_args!("the state may be {} ms old", age.as_millis()));
        Some(age)
    }
}

pub(crate) async fn put(args: PutArgs) -> Result<Ended, VerbError> {
    let value = match args.value {
        Some(value) => bytes(value),
        None => Bytes::from(stdin::read(Wanted {
            what: "the value",
            bytes_max: Limits::default().value_bytes_max,
            remedy: "split it over several keys",
        })?),
    };
    let (client, printer) = connect(&args.cluster)?;
    let put = Put { key: bytes(args.key), value, prev_kv: args.prev };
    let Revisioned { revision, value } = match args.lease {
        Some(lease) => client.put_with_lease(put, lease).await?,
        None => client.put(put).await?,
    };
    printer.put(revision, value.as_ref()).map_err(VerbError::Print)?;
    Ok(Ended::Done)
}

pub(crate) async fn get(args: GetArgs) -> Result<Ended, VerbError> {
    let (client, printer) = connect(&args.cluster)?;
    let mut request = RangeRequest::new(KeyRange::Key(bytes(args.key)));
    request.revision = args.read.revision.map(Revision);
    let read = client.range(request, args.read.consistency()).await?;
    let Read { revision, value, staleness } = read;
    let age = args.read.report_age(staleness);
    if value.kvs.is_empty() {
        printer.nothing(revision, age).map_err(VerbError::Print)?;
        note("no such key");
        return Ok(Ended::No);
    }
    printer.range(revision, &value, Projection::KeysAndValues, age).map_err(VerbError::Print)?;
    Ok(Ended::Done)
}

pub(crate) async fn del(args: DelArgs) -> Result<Ended, VerbError> {
    let range = match (args.key, args.prefix) {
        (None, None) => KeyRange::all(),
        (key, prefix) => selected(key, prefix, args.range_end)?,
    };
    if !args.all {
        deletion::check_start(&range)?;
    }
    let (client, printer) = connect(&args.cluster)?;
    let Revisioned { revision, value } =
        deletion::delete(&client, DeleteRange { range, prev_kv: args.prev }).await?;
    printer.deleted(revision, &value).map_err(VerbError::Print)?;
    Ok(Ended::Done)
}

/// The keys that a key selects with the flags `--prefix` and `--range-end`.
pub(super) fn selected(
    key: Option<OsString>,
    prefix: Option<Option<OsString>>,
    range_end: Option<OsString>,
) -> Result<KeyRange, VerbError> {
    match (key, prefix, range_end) {
        (Some(key), _, Some(end)) => Ok(KeyRange::Span { start: bytes(key), end: bytes(end) }),
        (key, Some(prefix), _) => prefix_of(key, prefix),
        (key, None, _) => Ok(KeyRange::Key(bytes(key.unwrap_or_default()))),
    }
}

/// The prefix, which is the value of the flag or an argument of its own.
fn prefix_of(key: Option<OsString>, prefix: Option<OsString>) -> Result<KeyRange, VerbError> {
    match (key, prefix) {
        (Some(prefix), None) | (None, Some(prefix)) => Ok(KeyRange::Prefix(bytes(prefix))),
        (None, None) => Err(VerbError::Usage("--prefix needs the prefix".to_owned())),
        (Some(key), Some(prefix)) => {
            let (key, prefix) = (key.to_string_lossy(), prefix.to_string_lossy());
            let message =
                format!("which one is the prefix, `{key}` or `{prefix}`? Name one of them");
            Err(VerbError::Usage(message))
        }
    }
}

pub(crate) async fn range(args: RangeArgs) -> Result<Ended, VerbError> {
    if args.keys_only && args.cluster.output == Format::Raw {
        let message =
            "--output raw prints values, and --keys-only requests none: use --output json";
        return Err(VerbError::Usage(message.to_owned()));
    }
    let (client, printer) = connect(&args.cluster)?;
    let range = match (args.prefix, args.start, args.end) {
        (Some(prefix), start, _) => prefix_of(start, prefix)?,
        (None, Some(start), Some(end)) => KeyRange::Span { start: bytes(start), end: bytes(end) },
        (None, Some(start), None) => KeyRange::From(bytes(start)),
        (None, None, _) => KeyRange::all(),
    };
    let projection = match (args.keys_only, args.count_only) {
        (_, true) => Projection::CountOnly,
        (true, false) => Projection::KeysOnly,
        (false, false) => Projection::KeysAndValues,
    };
    let revision = args.read.revision.map(Revision);
    let request = RangeRequest { range, revision, limit: args.limit, projection };
    let read = read_on(&client, request, args.read.consistency()).await?;
    let Read { revision, value, staleness } = read;
    let age = args.read.report_age(staleness);
    printer.range(revision, &value, projection, age).map_err(VerbError::Print)?;
    if value.more && projection != Projection::CountOnly {
        note(format_args!("{} keys shown, there are more", value.kvs.len()));
    }
    Ok(Ended::Done)
}

/// Reads a range to its end or to the limit, at one revision. If none is requested, another command may compact that
/// revision meanwhile.
async fn read_on(
    client: &Client,
    request: RangeRequest,
    consistency: Consistency,
) -> Result<Read<RangeResult>, VerbError> {
    let is_newest = request.revision.is_none();
    let interruption = |error: &VerbError| {
        if let VerbError::Client(Error::Refused(refusal @ StoreRefusal::Compacted { .. })) = error
            && is_newest
        {
            return Some(refusal.to_string());
        }
        None
    };
    repeat(interruption, async || read_once(client, request.clone(), consistency).await).await
}

/// Reads a range at one revision, with as many requests as it takes.
async fn read_once(
    client: &Client,
    request: RangeRequest,
    consistency: Consistency,
) -> Result<Read<RangeResult>, VerbError> {
    // The nodes know the number of all keys.
    let is_all = request.range.start().is_empty() && request.range.end().is_none();
    let is_known =
        is_all && request.projection == Projection::CountOnly && request.revision.is_none();
    let mut whole = if is_known || matches!(request.range, KeyRange::Key(_)) {
        client.range(request.clone(), consistency).await?
    } else {
        client.long_range(request.clone(), consistency, report).await?
    };
    let revision = request.revision.unwrap_or(whole.revision);
    loop {
        let missing = request.limit.map(|limit| limit.saturating_sub(whole.value.kvs.len() as u64));
        let last = match whole.value.kvs.last() {
            Some(last) if whole.value.more && missing != Some(0) => last.key.clone(),
            Some(_) | None => return Ok(whole),
        };
        let next = RangeRequest {
            range: request.range.after(&last),
            revision: Some(revision),
            limit: missing,
            projection: request.projection,
        };
        let mut further = client.long_range(next, consistency, report).await?.value;
        whole.value.more = further.more;
        whole.value.kvs.append(&mut further.kvs);
        whole.value.count = (!whole.value.more).then_some(whole.value.kvs.len() as u64);
    }
}

/// Reports how far a long range is read.
fn report(progress: &str) {
    note(progress);
}

/// The bytes of an argument.
pub(super) fn bytes(text: OsString) -> Bytes {
    Bytes::from(text.into_vec())
}

#[derive(Args, Debug)]
pub(crate) struct CompactArgs {
    /// Discard the versions that were superseded at or before this revision
    revision: u64,
    #[command(flatten)]
    cluster: ClusterArgs,
}

pub(crate) async fn compact(args: CompactArgs) -> Result<Ended, VerbError> {
    let (client, printer) = connect(&args.cluster)?;
    let revision = client.compact(Revision(args.revision)).await?;
    printer.compacted(revision).map_err(VerbError::Print)?;
    Ok(Ended::Done)
}
