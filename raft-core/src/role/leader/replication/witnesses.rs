//! Decides what the witnesses keep.
//!
//! A *position* is a snapshot without data: its receiver drops its log up to that entry, or continues after it. The entry is
//! committed, so the acknowledgement of a position commits nothing. It is also durable at the full member that chose it.

use alloc::vec::Vec;

use super::Replication;
use crate::message::{Body, InstallSnapshot};
use crate::progress::{Progress, ReplicationMode, Stage};
use crate::state::NodeState;
use crate::state::first_state::base_for;
use crate::types::{LogId, LogIndex, NodeId};

impl Replication {
    /// Replication sessions have begun. A removed member has the kind that it had before.
    pub(super) fn note_witnesses(&mut self, state: &NodeState) {
        for (&peer, progress) in self.progress.iter_mut() {
            let mut latest = [state.membership()].into_iter().chain(state.memberships.previous());
            if let Some(membership) = latest.find(|it| it.contains(peer)) {
                progress.is_witness = membership.is_witness(peer);
            }
        }
    }

    /// A follower has responded. Sends a position to each witness that needs compacted entries, or may drop many.
    #[inline]
    pub(in crate::role::leader) fn send_positions(&mut self, state: &mut NodeState) {
        if self.progress.values().any(|progress| progress.is_witness) {
            self.send_due_positions(state, None);
        }
    }

    /// A witness needs its space now. It gets a position however little that frees, and even if it got the same one before:
    /// that may be lost, and a witness that refuses entries causes no later one.
    pub(in crate::role::leader) fn on_position_request(
        &mut self,
        state: &mut NodeState,
        from: NodeId,
    ) {
        if self.progress.get(&from).is_some_and(|progress| progress.is_witness) {
            self.send_due_positions(state, Some(from));
        }
    }

    #[inline(never)]
    fn send_due_positions(&mut self, state: &mut NodeState, requester: Option<NodeId>) {
        let spare = self.last_spare(state);
        let mut due = Vec::new();
        for (&peer, progress) in self.progress.iter_mut() {
            // The id of a removed witness may be that of an empty full member by now.
            let responds = progress.round_acknowledged >= progress.first_round
                && state.is_recent(progress.last_contact);
            if !progress.is_witness || !responds || !state.membership().contains(peer) {
                continue;
            }
            let index =
                spare.unwrap_or_default().max(base_for(peer, state.log(), &state.memberships));
            let term = state.log().term_at(index).filter(|_| index <= state.commit_index());
            let Some((term, (membership_index, membership))) =
                term.zip(state.memberships.at(index))
            else {
                continue;
            };
            let (last, round) = (LogId::new(term, index), self.round);
            let is_requested = requester == Some(peer) && index > LogIndex::ZERO;
            if let ReplicationMode::Snapshot(snapshot) = &mut progress.mode {
                if !snapshot.is_due(state.now()) {
                    continue;
                }
                snapshot.stage = Stage::Installing { last, round: round.next() };
            } else if spare.is_none()
                || !(is_requested || is_worth_sending(state, progress.position, index))
            {
                continue;
            }
            progress.position = progress.position.max(index);
            due.push((
                peer,
                InstallSnapshot { last, membership_index, membership: membership.clone(), round },
            ));
        }
        for (peer, position) in due {
            // With the commit index the witness compacts its log, which is cheaper than a reset.
            self.send_commit_to(state, peer);
            state.send(peer, Body::InstallSnapshot(position));
        }
    }

    /// The last entry that the witnesses may drop. `None` while this node may have to leave the cluster to them: it is a
    /// witness itself, or loses its vote.
    fn last_spare(&self, state: &NodeState) -> Option<LogIndex> {
        let membership = state.membership();
        if state.is_witness() || !membership.voters.contains(&state.id()) {
            return None;
        }
        // A witness declines while it is low on disk space. One full copy is better than no quorum, but a
        // follower that keeps responding lacks little, and needs it if this node fails.
        let has_room = !self
            .progress
            .iter()
            .any(|(&peer, it)| it.is_witness && self.has_declined(state, peer));
        let full = self.progress.iter().filter(|&(&peer, it)| {
            !it.is_witness && it.departure.is_none() && (!it.is_silent || membership.is_voter(peer))
        });
        let held = full
            .filter(|(_, it)| has_room || takes_entries(state, it))
            .map(|(_, it)| it.match_index)
            .fold(state.commit_index(), Ord::min);
        Some(within_budget(state, held).min(state.log().persisted()))
    }

    /// Whether the witnesses keep all that this follower lacks, as far as that is up to this leader.
    pub(in crate::role::leader) fn is_covered(&self, state: &NodeState, peer: NodeId) -> bool {
        let held = self.match_index(peer);
        within_budget(state, held) == held && self.progress.values().all(|it| it.position <= held)
    }

    /// As [`is_covered`](Self::is_covered), whatever earlier leaders have released: the follower has all entries of their
    /// terms, or this node is a witness and knows its own log.
    pub(in crate::role::leader) fn is_surely_covered(
        &self,
        state: &NodeState,
        peer: NodeId,
    ) -> bool {
        let held = self.match_index(peer);
        let is_of_this_term = |index| state.log().term_at(index) == Some(state.term());
        (state.is_witness() || is_of_this_term(held) || is_of_this_term(held.next()))
            && self.is_covered(state, peer)
    }

    /// The full voters that may not be covered.
    pub(in crate::role::leader) fn beyond_witnesses(
        &self,
        state: &NodeState,
    ) -> impl Iterator<Item = NodeId> {
        state.membership().full_voters().filter(move |voter| {
            self.progress.get(voter).is_some_and(|it| is_known(state, it))
                && !self.is_surely_covered(state, *voter)
        })
    }

    /// Whether the count of full copies may fall by the passing of time alone.
    pub(in crate::role::leader) fn awaits_full_voter(&self, state: &NodeState) -> bool {
        let is_awaited = |voter| self.progress.get(&voter).is_some_and(|it| !is_known(state, it));
        state.membership().has_witnesses() && state.membership().full_voters().any(is_awaited)
    }

    /// Whether a full voter lacks entries that this node is sending to it.
    pub(in crate::role::leader) fn supplies_full_voter(&self, state: &NodeState) -> bool {
        self.progress.iter().any(|(&peer, it)| {
            !it.is_witness
                && state.membership().is_voter(peer)
                && takes_entries(state, it)
                && it.match_index < it.last_permitted(state.log().last().index)
        })
    }
}

/// `held`, or the first later entry after which the committed log is not compacted and fits the budget.
fn within_budget(state: &NodeState, held: LogIndex) -> LogIndex {
    let (log, bytes_max) = (state.log(), state.config().compaction.follower_bytes_max);
    if log.bytes_between(held, state.commit_index()) <= bytes_max {
        held.max(log.base().index)
    } else {
        log.first_within(state.commit_index(), bytes_max)
    }
}

/// The size of compacted entries is not known.
fn is_worth_sending(state: &NodeState, sent: LogIndex, next: LogIndex) -> bool {
    sent < state.log().base().index || sent < next && state.compaction().is_step(sent, next)
}

/// A new leader gives each follower an election timeout to tell what it holds.
fn is_known(state: &NodeState, progress: &Progress) -> bool {
    progress.match_index > LogIndex::ZERO || !takes_entries(state, progress)
}

fn takes_entries(state: &NodeState, progress: &Progress) -> bool {
    state.is_recent(progress.last_contact) && progress.takes_entries()
}
