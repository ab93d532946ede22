//! The page `/recordings/TERM`: where the recording of an election is. The recording itself is for administrators, and this
//! port knows none.

use std::fmt::Write as _;

use axum::extract::{Path, State};
use axum::http::StatusCode;
use raft_core::{ReadableBytes, Term};
use raft_server_node::Moment;
use raft_server_protocol::program_name::PROGRAM;

use super::started::{STARTING, StartedNode};
use crate::terminal::printable::printable_lines;

pub(super) async fn page(
    State(started): State<StartedNode>,
    Path(term): Path<u64>,
) -> (StatusCode, String) {
    let Some(watched) = started.get() else {
        return (StatusCode::SERVICE_UNAVAILABLE, format!("{STARTING}\n"));
    };
    let node = watched.about.identity.node;
    let mut text = format!(
        "The election of term {term}\n\n\
         Collect its recording from all members, as an administrator, and have it explained:\n\n    \
         {PROGRAM} record save term-{term}.recording --term {term}\n    \
         raft-testkit replay term-{term}.recording --term {term}\n\n"
    );
    let _ = match watched.node.saved_recordings(Moment::Election(Term(term))).await {
        Ok(files) if files.is_empty() => {
            writeln!(text, "Node {node} has saved no file since then.")
        }
        Ok(files) => writeln!(text, "Node {node} would send:\n").and_then(|()| {
            files.iter().try_for_each(|file| {
                writeln!(text, "    {} ({})", file.path.display(), ReadableBytes(file.bytes))
            })
        }),
        Err(error) => writeln!(text, "Node {node} has nothing to send: {error}."),
    };
    (StatusCode::OK, printable_lines(&text).into_owned())
}
