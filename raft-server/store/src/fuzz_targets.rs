//! Any bytes as a message, as a captured state, and as the commands of a log.

use bytes::Bytes;
use raft_core::ports::{ApplyError, StateMachine};
use raft_core::{ClusterId, GroupId, Identity, Incarnation, LogId, LogIndex, NodeId, Term};
use raft_server_protocol::commands::Revision;
use tempfile::TempDir;

use crate::etcd_types::etcd::request_op::Request;
use crate::etcd_types::etcd::response_op::Response;
use crate::etcd_types::etcd::{RangeRequest, RequestOp, TxnRequest};
use crate::etcd_types::fuzz_target::{self as messages, commands};
use crate::etcd_types::store::Output;
use crate::etcd_types::{Interval, VERSION};
use crate::machine::KvStateMachine;
use crate::options::KvOptions;
use crate::read::history::{EventFilter, HistoryBytes};
use crate::read::work::Waiting;
use crate::snapshot::CapturedSummary;
use crate::snapshot::fuzz_target::{self as captured_state, sealed};

/// The name of a function, the function, and valid inputs.
pub type Target = (&'static str, fn(&[u8]), fn() -> Vec<Vec<u8>>);

/// The functions that need no store.
pub const ALL: &[Target] = &[
    ("captured_state", captured_state::captured_state, captured_state::samples),
    ("upgraded_state", captured_state::captured_state, upgraded_states),
    ("etcd_nesting", messages::nesting, messages::nestings),
    ("etcd_peer_message", messages::peer_message, messages::peer_messages),
];

/// The functions that open a new store for each input, which takes milliseconds.
pub const WITH_STORE: &[Target] =
    &[("applied_log", log, logs), ("restored_state", restored_state, upgraded_states)];

const IDENTITY: Identity = Identity {
    cluster: ClusterId(7),
    group: GroupId(0),
    node: NodeId(1),
    incarnation: Incarnation(1),
};
const OPTIONS: KvOptions = KvOptions { block_cache_bytes: 1 << 20, write_buffer_bytes: 1 << 20 };
/// Stands between the commands of an input. Unlike a length, it leaves the others intact when one is altered.
const SEPARATOR: u8 = 0xf5;

struct Store {
    machine: KvStateMachine,
    _directory: TempDir,
}

/// No command stops the node, and the store can be read and captured afterwards.
fn log(bytes: &[u8]) {
    let mut store = Store::new();
    for command in bytes.split(|byte| *byte == SEPARATOR) {
        store.apply(&[&[VERSION], command].concat().into()).expect("a command is applied");
    }
    let captured = store.capture();
    let summary = CapturedSummary::read(&mut Bytes::from(captured)).expect("a valid state");
    assert_eq!(store.read(), Some(summary.keys));
}

fn logs() -> Vec<Vec<u8>> {
    let commands: Vec<_> = commands().iter().map(|command| command[1..].to_vec()).collect();
    assert!(!commands.concat().contains(&SEPARATOR));
    vec![commands.join(&SEPARATOR)]
}

/// What passes the verification may contradict itself. Then reads and commands fail, but do not panic.
fn restored_state(bytes: &[u8]) {
    let state = Bytes::from(sealed(bytes));
    let Ok(summary) = CapturedSummary::read(&mut state.clone()) else { return };
    let mut store = Store::new();
    // No cluster reaches the end of these numbers.
    let has_room =
        summary.applied.index.get().max(summary.revision.get()).max(summary.keys) < 1 << 62;
    if store.machine.import(summary.applied, &mut state.clone()).is_ok() && has_room {
        store.read();
        let _ = commands().iter().try_for_each(|command| store.apply(command).map(drop));
    }
}

/// Captured states of the upgraded format, with and without authentication.
fn upgraded_states() -> Vec<Vec<u8>> {
    let (mut store, mut states, commands) = (Store::new(), Vec::new(), commands());
    for part in commands.chunks(17) {
        for command in part {
            let output = store.apply(command).expect("a command is applied");
            assert!(output[0] != VERSION || Output::from_bytes(&output).is_ok(), "{command:?}");
        }
        states.push(store.capture());
    }
    states
}

impl Store {
    fn new() -> Self {
        let directory = TempDir::new().expect("a temporary directory");
        let machine = KvStateMachine::open(directory.path(), IDENTITY, &OPTIONS);
        Self { machine: machine.expect("a new store"), _directory: directory }
    }

    fn apply(&mut self, command: &Bytes) -> Result<Bytes, ApplyError> {
        let last = self.machine.applied_id();
        let id = LogId::new(last.term.max(Term(1)), LogIndex(last.index.get() + 1));
        self.machine.apply(id, command)
    }

    fn capture(&mut self) -> Vec<u8> {
        self.machine.flush(self.machine.applied_id()).expect("the store is written");
        let captured = self.machine.capture().and_then(|mut state| state.read_to_end(usize::MAX));
        captured.expect("the store is captured")
    }

    /// Reads the history and all keys. Returns their number, or `None` if a read fails.
    fn read(&self) -> Option<u64> {
        let reader = self.machine.reader();
        let keys = Interval { start: Bytes::new(), end: None };
        let filter = EventFilter { keys, has_puts: true, has_deletions: true, has_previous: true };
        let from = reader.database().state(None).ok()?.compact_revision.max(Revision(1));
        let bytes = HistoryBytes { part: usize::MAX, revision_max: usize::MAX };
        reader.history(&filter, (from, reader.revision()), bytes, &Waiting::default()).ok()?;
        let all = RangeRequest { range_end: "\0".into(), ..RangeRequest::default() };
        let success = vec![RequestOp { request: Some(Request::RequestRange(all)) }];
        let mut txn = reader
            .read_only_txn(&TxnRequest { success, ..Default::default() }, reader.memory_bounds())
            .ok()?;
        let Response::ResponseRange(range) = txn.responses.pop()?.response? else { return None };
        Some(range.count.unsigned_abs())
    }
}

#[cfg(test)]
mod tests {
    use raft_testkit::altered;

    use super::*;

    #[test]
    fn altered_messages_are_refused_or_survive_another_round() {
        altered::check(ALL, 10_000, |run| allocation_counter::measure(run).bytes_max);
    }

    #[test]
    fn altered_commands_and_states_do_not_panic_in_a_store() {
        altered::check(WITH_STORE, 20, |run| allocation_counter::measure(run).bytes_max);
    }
}
