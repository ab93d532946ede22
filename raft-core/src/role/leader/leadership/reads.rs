//! The rounds that confirm reads.

use alloc::vec::Vec;

use super::Leader;
use crate::role::leader::read_index::{Confirmation, Reader, Spared, respond_to_read_index};
use crate::state::NodeState;
use crate::types::{LogIndex, NodeId, ReadIndexId};

impl Leader {
    /// Completes the reads that a quorum has confirmed, and begins the round that confirms the next
    /// ones.
    #[inline]
    pub(super) fn confirm_reads(&mut self, state: &mut NodeState) {
        loop {
            if self.reads.may_begin_round() {
                self.begin_read_round(state);
            }
            let Some(round) = self.reads.confirming_round() else { return };
            if !self.replication.is_acknowledged_by_quorum(state, round) {
                return;
            }
            if let Some(confirmation) = self.reads.finish_round() {
                self.complete(state, confirmation);
            }
        }
    }

    /// A member of this term requests the read index, and an entry of this term is committed.
    pub(super) fn confirm_read_of_peer(
        &mut self,
        state: &mut NodeState,
        from: NodeId,
        id: ReadIndexId,
    ) {
        // A new incarnation has not acknowledged an entry, and may have forgotten a vote.
        let is_confirmed = state.config().read_requests_confirm
            && self.progress().get(&from).is_some_and(|it| it.match_index > LogIndex::ZERO)
            && state.membership().is_quorum(|voter| voter == from || voter == state.id());
        if is_confirmed {
            if self.announced_commit != state.commit_index() {
                self.replication.send_heartbeat_to(state, from);
            }
            respond_to_read_index(state, from, id, Some(state.commit_index()));
        } else {
            self.reads.register_peer(from, id);
            self.confirm_reads(state);
        }
    }

    /// Sends a heartbeat to the voters that the round in progress has spared, if there are any.
    pub(super) fn ask_spared(&mut self, state: &mut NodeState) {
        if let Some(Spared { voters, .. }) = self.reads.take_spared() {
            self.replication.send_heartbeats_where(state, |_, peer| voters.contains(&peer));
        }
    }

    pub(super) fn begin_full_round(&mut self, state: &mut NodeState) {
        self.announced_commit = state.commit_index();
        self.replication.begin_round(state);
    }

    #[inline(never)]
    fn begin_read_round(&mut self, state: &mut NodeState) {
        // Watches at a spared follower would wait for the next heartbeat.
        let is_announced = self.announced_commit == state.commit_index();
        let timeout = state.config().thrifty_round_timeout.filter(|_| is_announced);
        let spared = if let Some(timeout) = timeout {
            let voters = self.replication.begin_thrifty_round(state, &self.reads.requesters());
            (!voters.is_empty()).then(|| Spared { voters, until: state.now().after(timeout) })
        } else {
            self.begin_full_round(state);
            None
        };
        self.on_round_begun(state);
        self.reads.begin_round(self.replication.round(), spared, state);
    }

    /// Completes reads that are confirmed.
    #[inline(never)]
    fn complete(&self, state: &mut NodeState, confirmation: Confirmation) {
        let Confirmation { read_index, readers, began_at, .. } = confirmation;
        state.freshness.on_confirmed(read_index, began_at, state.apply.applied());
        let mut requests = Vec::with_capacity(readers.len());
        for reader in readers {
            match reader {
                Reader::Local(request) => requests.push(request),
                Reader::Peer { node, id } => {
                    // A node that was removed meanwhile may never get the entry.
                    let read_index = self.serves(state, node).then_some(read_index);
                    respond_to_read_index(state, node, id, read_index);
                }
            }
        }
        state.complete_reads_at(read_index, requests);
    }
}
