//! Writes what simulated nodes and hosts do to the file that `RAFT_STEP_LOG` names, one line of JSON for each event.
//! `make specification` checks these lines with TLC. The file is shared, so a process must make one run at a time.
//!
//! The lines state what was observed, and judge nothing. Their form may change with any release.

use std::fs::File;
use std::io::Write as _;
use std::sync::{LazyLock, Mutex, PoisonError};

use raft_core::{Effect, Entry, Event, Message, Payload, Persist, Status};
use serde_json::{Value, json};

use crate::trace::record::{EntryView, MessageView};

static FILE: LazyLock<Option<Mutex<File>>> = LazyLock::new(|| {
    let path = std::env::var_os("RAFT_STEP_LOG")?;
    let file = File::create(&path);
    Some(Mutex::new(file.unwrap_or_else(|error| panic!("RAFT_STEP_LOG is {path:?}: {error}"))))
});

/// Makes the details of the event only if there is a file.
///
/// # Panics
/// If the file cannot be written.
pub(crate) fn note(event: &str, details: impl FnOnce() -> Value) {
    let Some(file) = &*FILE else { return };
    let line = format!("{}\n", json!([event, details()]));
    let written = file.lock().unwrap_or_else(PoisonError::into_inner).write_all(line.as_bytes());
    written.unwrap_or_else(|error| panic!("RAFT_STEP_LOG cannot be written: {error}"));
}

/// A step of a core, with its state afterwards.
pub(crate) fn step(effects: &[Effect], status: &Status) -> Value {
    let (mut writes, mut sent, mut is_refused) = (Vec::new(), Vec::new(), false);
    for effect in effects {
        if let Effect::Persist(change) = effect {
            writes.push(write(change));
        } else if let Effect::Send(it) | Effect::SendUrgent(it) | Effect::SendSnapshot(it) = effect
        {
            sent.push(message(it));
        }
        is_refused |= matches!(effect, Effect::Event(Event::MessageRefused { .. }));
    }
    json!({
        "node": status.node, "writes": writes, "sent": sent, "is_refused": is_refused,
        "role": status.role, "term": status.term, "vote": status.voted_for,
        "first_index": status.first_index, "last": status.last_log, "commit": status.commit_index,
        "membership": status.membership_version,
        "pre_vote": status.settings.pre_vote, "first_election": status.settings.first_election,
    })
}

pub(crate) fn message(message: &Message) -> Value {
    json!({
        "from": [message.from, message.from_incarnation], "to": [message.to, message.to_incarnation],
        "term": message.term(), "body": MessageView::of(0, message).body,
    })
}

pub(crate) fn write(change: &Persist) -> Value {
    json!({
        "hard_state": change.hard_state, "truncate_from": change.truncate_from,
        "reset": change.reset.as_ref().map(|it| (it.base, it.keeps_later_entries)),
        "entries": Vec::from_iter(change.entries.iter().map(entry)),
    })
}

fn entry(entry: &Entry) -> Value {
    let membership = if let Payload::Membership(it) = &entry.payload { Some(it) } else { None };
    json!({ "id": entry.id, "text": EntryView::of(entry).text, "membership": membership })
}
