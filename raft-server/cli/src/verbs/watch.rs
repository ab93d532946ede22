//! `watch`.

use std::ffi::OsString;

use clap::Args;
use raft_server_client::Error;
use raft_server_operations::terminal::printable::printable;
use raft_server_operations::terminal::stderr::note;
use raft_server_program::verbs::{ClusterArgs, Ended, VerbError};
use raft_server_protocol::commands::Revision;
use raft_server_protocol::wire::WatchRequest;

use super::keys::selected;
use crate::output::connect;

#[derive(Args, Debug)]
pub(crate) struct WatchArgs {
    /// The key, or the start of the range
    #[arg(required_unless_present = "prefix", allow_negative_numbers = true)]
    key: Option<OsString>,
    /// Watch all keys that start with PREFIX or, without it, with KEY
    #[arg(long, value_name = "PREFIX", num_args = 0..=1, conflicts_with = "range_end")]
    prefix: Option<Option<OsString>>,
    /// Watch all keys from KEY to END, without END
    #[arg(long, value_name = "END")]
    range_end: Option<OsString>,
    /// Begin with the changes of this revision [default: the next one]
    #[arg(long, value_name = "N")]
    revision: Option<u64>,
    /// Also print the previous version of each key
    #[arg(long)]
    prev: bool,
    /// End after this many changes
    #[arg(long, value_name = "N")]
    count: Option<usize>,
    #[command(flatten)]
    cluster: ClusterArgs,
}

pub(crate) async fn run(args: WatchArgs) -> Result<Ended, VerbError> {
    let range = selected(args.key, args.prefix, args.range_end)?;
    let (client, printer) = connect(&args.cluster)?;
    let request = WatchRequest { range, from: args.revision.map(Revision), prev_kv: args.prev };
    let mut watch = client.watch(request).await?;
    note(format_args!("watching from revision {}", watch.next_revision()));
    let mut missing = args.count.unwrap_or(usize::MAX);
    while missing > 0 {
        let mut events = match watch.next().await {
            Err(Error::Unavailable { reason }) if !client.cannot_connect() => {
                note(format_args!("waiting for the cluster: {}", printable(&reason)));
                continue;
            }
            events => events?,
        };
        events.truncate(missing);
        missing -= events.len();
        if !printer.events(&events).map_err(VerbError::Print)? {
            break;
        }
    }
    Ok(Ended::Done)
}
