//! What the threads of the transport know of the life cycle.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use raft_core::{Incarnation, LogIndex, Message, NodeId};

use super::introduction::{Description, Introduction};
use super::own::Own;
use crate::history::Origin;

/// Answers for a node while its driver does other work. It knows nothing in a node without a history.
#[derive(Debug, Default)]
pub(crate) struct Porter {
    briefing: Mutex<Option<Briefing>>,
    /// The commit index, which advances without a briefing. The briefing has every membership up to it.
    commit: AtomicU64,
}

#[derive(Debug)]
pub(super) struct Briefing {
    pub(super) own: Arc<Own>,
    /// The peers that are known, and whether each may lead this node.
    pub(super) peers: Vec<(NodeId, Incarnation, bool)>,
}

impl Porter {
    pub(super) fn brief(&self, briefing: Briefing) {
        *self.briefing() = Some(briefing);
    }

    pub(super) fn on_commit(&self, commit: LogIndex) {
        self.commit.store(commit.get(), Ordering::Release);
    }

    pub(crate) fn introduction(&self, to: NodeId) -> Option<Bytes> {
        let commit = LogIndex(self.commit.load(Ordering::Acquire));
        let own = self.own()?;
        let mut position = own.position.clone();
        // Otherwise its tail begins at its commit index.
        if own.description.is_bound {
            position.commit = position.commit.max(commit);
        }
        Some(own.introduction(to, position).encode())
    }

    pub(crate) fn is_strict(&self) -> bool {
        self.own().is_some_and(|own| own.is_strict)
    }

    /// Whether the two are of one history, or one has admitted the other in place of a founder that has lost its data.
    pub(crate) fn accepts_other_bootstrap(&self, introduction: &[u8]) -> bool {
        let (Some(own), Some(peer)) = (self.own(), Introduction::decode(introduction)) else {
            return false;
        };
        let ours = own.introduction(peer.sender.node, own.position.clone());
        let admits = |by: &Introduction, node: &Description| {
            let pinned = by.receiver.member.and_then(|member| member.incarnation);
            node.is_unused && node.origin == Some(Origin::EMPTY) && pinned == Some(node.incarnation)
        };
        own.id().is_some() && own.id() == peer.sender.history.as_ref().map(|history| history.id)
            || admits(&peer, &ours.sender)
            || admits(&ours, &peer.sender)
    }

    /// Whether the snapshot of this message may be stored.
    pub(crate) fn accepts_snapshot(&self, message: &Message) -> bool {
        self.briefing().as_ref().is_none_or(|Briefing { own, peers }| {
            let sender =
                peers.iter().find(|it| (it.0, it.1) == (message.from, message.from_incarnation));
            sender.map_or(!own.is_strict, |it| it.2)
        })
    }

    fn own(&self) -> Option<Arc<Own>> {
        self.briefing().as_ref().map(|briefing| Arc::clone(&briefing.own))
    }

    fn briefing(&self) -> MutexGuard<'_, Option<Briefing>> {
        self.briefing.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
