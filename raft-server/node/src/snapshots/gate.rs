//! Lets a host of groups decide which snapshots a group sends and installs.

use raft_core::{AppendEntries, Body, LogId, LogSlice, Message, Node, Rpc};

/// Judges the snapshots of one group. No call blocks.
pub trait SnapshotGate: Send + Sync {
    /// The node starts, and has finished any install that was interrupted.
    fn on_recovered(&self);

    /// An entry that other members are known to have applied. A node that starts with it in its log commits it.
    fn committed(&self) -> Option<LogId> {
        None
    }

    /// Decides about a received snapshot, just before the core would reset its log to it.
    fn admit(&self, last: LogId, core: &Node) -> Admission;

    /// The core has not installed this received snapshot.
    fn on_discarded(&self, last: LogId);

    /// Whether a follower needs a later snapshot than this one.
    fn is_outdated(&self, last: LogId) -> bool;
}

/// What happens to a received snapshot. Unless it is installed, the leader sends one again later.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Admission {
    /// The core gets it.
    Install,
    /// It is dropped.
    Wait,
    /// It is dropped, and the core learns that this entry, which the snapshot covers, is committed.
    Commit(LogId),
}

/// The message that the core gets for a received snapshot.
pub(crate) fn pass(gate: &dyn SnapshotGate, message: Message, core: &Node) -> Option<Message> {
    let Body::InstallSnapshot(install) = message.body() else { return Some(message) };
    match gate.admit(install.last, core) {
        Admission::Install => Some(message),
        Admission::Wait => None,
        Admission::Commit(entry) => {
            // The leader would send this heartbeat if its log still had the entry.
            let (slice, round) = (LogSlice::empty(entry), install.round);
            let heartbeat =
                Body::AppendEntries(AppendEntries { slice, commit: entry.index, round });
            Some(Message { rpc: Rpc::new(message.term(), heartbeat).ok()?, ..message })
        }
    }
}
