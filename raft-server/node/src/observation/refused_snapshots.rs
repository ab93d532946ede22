//! The snapshots that were refused for a reason that does not pass by itself.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use raft_core::ports::SnapshotRefusal;
use raft_core::{LogIndex, NodeId, Term};

use super::explanation::RefusedSnapshot;
use super::transfers::TransferDirection;

/// The most characters of a reason, which a peer may have chosen.
const REASON_CHARS_MAX: usize = 500;

type ByPeer = BTreeMap<NodeId, (Term, RefusedSnapshot)>;

/// For each peer the last refusal, and the term of the leader that sent the snapshot.
#[derive(Debug, Default)]
pub(crate) struct RefusedSnapshots(Mutex<ByPeer>);

/// One transfer.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Offered {
    pub(crate) peer: NodeId,
    pub(crate) direction: TransferDirection,
    pub(crate) term: Term,
    pub(crate) last_index: LogIndex,
}

impl RefusedSnapshots {
    pub(crate) fn on_refused(&self, offered: Offered, refusal: &SnapshotRefusal) {
        let (SnapshotRefusal::Failed(reason) | SnapshotRefusal::Corrupt(reason)) = refusal else {
            return;
        };
        let Offered { peer, direction, term, last_index } = offered;
        let printable = |it: char| if it.is_control() { '?' } else { it };
        let reason = reason.chars().take(REASON_CHARS_MAX).map(printable).collect();
        let mut by_peer = self.by_peer();
        by_peer.retain(|_, (earlier, _)| *earlier >= term);
        by_peer.insert(peer, (term, RefusedSnapshot { peer, direction, last_index, reason }));
    }

    pub(crate) fn on_accepted(&self, peer: NodeId) {
        self.by_peer().remove(&peer);
    }

    /// Those of this term. Another leader may have the entries that a member lacks.
    pub(crate) fn of_term(&self, term: Term) -> Vec<RefusedSnapshot> {
        self.by_peer().values().filter(|it| it.0 == term).map(|it| it.1.clone()).collect()
    }

    fn by_peer(&self) -> MutexGuard<'_, ByPeer> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
