//! Reads at a follower: the leader returns the index, and the local state machine applies it (thesis
//! §6.4).

use alloc::vec::Vec;

use crate::config::FollowerReads;
use crate::effect::Refusal;
use crate::input::ReadConsistency;
use crate::membership::Participation;
use crate::message::{Body, ReadIndex, ReadIndexResponse};
use crate::recorded::recorded;
use crate::state::NodeState;
use crate::types::{LogIndex, ReadIndexId, RequestId, Timestamp};

/// Reads that wait for the read index of the leader. One request is in flight at a time; reads that
/// arrive meanwhile share the next. They all belong to one leader: they end when it changes.
#[derive(Clone, Debug, Default)]
pub(super) struct ForwardedReads {
    in_flight: Option<Batch>,
    waiting: Waiting,
}

/// The reads that share a request.
#[derive(Clone, Debug)]
struct Batch {
    id: ReadIndexId,
    reads: Waiting,
    sent_at: Timestamp,
    /// When the request counts as lost.
    deadline: Timestamp,
}

/// Reads by how they are refused.
#[derive(Clone, Debug, Default)]
struct Waiting {
    linearizable: Vec<RequestId>,
    /// Reads of the local state, which may be too old.
    local: Vec<RequestId>,
}

recorded!(ForwardedReads { in_flight, waiting });
recorded!(Batch { id, reads, sent_at, deadline });
recorded!(Waiting { linearizable, local });

impl ForwardedReads {
    /// When the request in flight counts as lost.
    pub(super) fn deadline(&self) -> Option<Timestamp> {
        self.in_flight.as_ref().map(|batch| batch.deadline)
    }

    /// The number of reads that wait: linearizable ones, and those of the local state.
    pub(super) fn counts(&self) -> (usize, usize) {
        let in_flight = self.in_flight.as_ref().map(|batch| &batch.reads);
        let all = || in_flight.into_iter().chain([&self.waiting]);
        let linearizable = all().map(|reads| reads.linearizable.len()).sum();
        (linearizable, all().map(|reads| reads.local.len()).sum())
    }

    /// Requests the read index for these reads, or refuses them.
    pub(super) fn on_read(
        &mut self,
        state: &mut NodeState,
        requests: Vec<RequestId>,
        consistency: ReadConsistency,
    ) {
        if !can_request(state) {
            refuse_reads(state, requests, consistency);
            return;
        }
        match consistency {
            ReadConsistency::Linearizable | ReadConsistency::Leased => {
                self.waiting.linearizable.extend(requests);
            }
            ReadConsistency::Local { .. } => self.waiting.local.extend(requests),
        }
        self.begin_batch(state);
    }

    /// Requests the read index although no read waits for it, unless a request is in flight.
    pub(super) fn confirm_freshness(&mut self, state: &mut NodeState) {
        if self.in_flight.is_none() && can_request(state) {
            self.send_request(state);
        }
    }

    /// The leader of the current term responded: the reads wait for the state machine now.
    pub(super) fn on_response(&mut self, state: &mut NodeState, response: ReadIndexResponse) {
        let Some(batch) = self.in_flight.take_if(|batch| batch.id == response.id) else { return };
        match response.read_index {
            // The state here is not that of the leader, however much it has applied.
            Some(read_index) if !may_read_at(state, read_index) => {
                let refusal = state.not_leader();
                batch.reads.refuse(state, refusal);
            }
            Some(read_index) => {
                state.freshness.on_confirmed(read_index, batch.sent_at, state.apply.applied());
                let Waiting { mut linearizable, local } = batch.reads;
                linearizable.extend(local);
                state.complete_reads_at(read_index, linearizable);
            }
            None => batch.reads.refuse(state, Refusal::NotReady),
        }
        self.begin_batch(state);
    }

    /// Refuses the reads whose request had no response in time.
    pub(super) fn on_tick(&mut self, state: &mut NodeState) {
        if let Some(batch) = self.in_flight.take_if(|batch| state.now() >= batch.deadline) {
            batch.reads.refuse(state, Refusal::NoReadIndex);
            self.begin_batch(state);
        }
    }

    /// The leader is no longer known: a response to it would not count any more.
    pub(super) fn refuse_all(&mut self, state: &mut NodeState) {
        let Self { in_flight, waiting } = core::mem::take(self);
        let refusal = state.not_leader();
        for reads in in_flight.into_iter().map(|batch| batch.reads).chain([waiting]) {
            reads.refuse(state, refusal);
        }
    }

    fn begin_batch(&mut self, state: &mut NodeState) {
        if self.in_flight.is_none() && !self.waiting.is_empty() {
            self.send_request(state);
        }
    }

    fn send_request(&mut self, state: &mut NodeState) {
        let Some(leader) = state.leader() else { return };
        let id = state.random.draw_read_index_id();
        let sent_at = state.now();
        let deadline = sent_at.after(state.config().election_timeout_min);
        let reads = core::mem::take(&mut self.waiting);
        self.in_flight = Some(Batch { id, reads, sent_at, deadline });
        state.send(leader, Body::ReadIndex(ReadIndex { id }));
    }
}

impl Waiting {
    fn is_empty(&self) -> bool {
        self.linearizable.is_empty() && self.local.is_empty()
    }

    /// Refuses the linearizable reads with `refusal`, and the others because the state is too old.
    fn refuse(self, state: &mut NodeState, refusal: Refusal) {
        state.effects.refuse_all(self.linearizable, refusal);
        let staleness = state.freshness.staleness(state.now());
        state.effects.refuse_all(self.local, Refusal::TooStale { staleness });
    }
}

fn can_request(state: &NodeState) -> bool {
    state.config().follower_reads == FollowerReads::ReadIndex
        && state.leader().is_some()
        && state.agreement.contradiction().is_none()
        // The leader responds to members only.
        && state.voting().participation() != Participation::Removed
}

/// Refuses reads at a node that does not lead and cannot request the read index.
pub(super) fn refuse_reads(
    state: &mut NodeState,
    requests: Vec<RequestId>,
    consistency: ReadConsistency,
) {
    let reads = match consistency {
        ReadConsistency::Linearizable | ReadConsistency::Leased => {
            Waiting { linearizable: requests, local: Vec::new() }
        }
        ReadConsistency::Local { .. } => Waiting { linearizable: Vec::new(), local: requests },
    };
    let refusal = state.refusal_while_restoring();
    reads.refuse(state, refusal);
}

/// Whether the state here, once it has applied `read_index`, is that of the leader which returned that
/// index.
///
/// A leader returns the index of an entry of its own term. A log that holds an entry of that term there
/// agrees with the leader's up to it. What is committed later agrees, because the leader sends it.
fn may_read_at(state: &NodeState, read_index: LogIndex) -> bool {
    let terms = state.log().terms();
    read_index > state.commit_index()
        || terms.term_at(read_index.max(terms.base().index)) == Some(state.term())
}
