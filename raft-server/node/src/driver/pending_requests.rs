//! Pending requests: those that the driver has taken and whose caller has no response yet.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use raft_core::ports::QueryError;
use raft_core::{
    ApplyFailure, Budget, Input, LogIndex, MembershipRequest, NodeId, Outcome, Proposal,
    ReadConsistency, Refusal, RequestId, Response, Timestamp, TransferFailure,
};
use rustc_hash::FxHashMap;

use super::ages::Ages;
use crate::consistency::{AppliedCommand, Freshness, ReadOutput};
use crate::error::{ChangeMembershipError, ProposeError, ReadError, TransferError};
use crate::mailbox::{
    ApplierReport, MembershipChangeSender, ProposalSender, QueueLimits, QueuedMembershipChange,
    QueuedProposal, QueuedRead, QueuedTransfer, ReadSender, TransferSender, busy,
};
use crate::observation::counters::Counters;

/// What a request counts for beside its query: its entry here, the channel for its outcome, and
/// what the core and the threads hold of it.
const REQUEST_BYTES: u64 = 256;

/// The pending requests. Each caller gets one response, which ends the request. The request of a
/// caller that no longer waits stays here until the core or the applier ends it, so that the limits
/// cover everything that those two hold.
#[derive(Debug)]
pub(crate) struct PendingRequests {
    requests: FxHashMap<RequestId, Charged>,
    /// The proposals among them whose callers wait.
    proposals: usize,
    /// The sum of the charges.
    bytes: u64,
    /// The last id that was used.
    last: u64,
    pub(super) ages: Ages,
    /// Proposals with the time of their admission; empty between calls.
    ended: Vec<(Timestamp, ProposalSender, Result<AppliedCommand, ProposeError>)>,
    /// The time of the current cycle.
    now: Timestamp,
    requests_max: usize,
    bytes_max: u64,
    counters: Arc<Counters>,
}

/// A request and what it counts for until it ends.
#[derive(Debug)]
struct Charged {
    request: Pending,
    bytes: u64,
    /// The time of the cycle that admitted it.
    admitted: Timestamp,
}

#[derive(Debug)]
enum Pending {
    /// Waits for the output of the state machine. A large one has a later end.
    Proposal(ProposalSender, Option<Timestamp>),
    /// Waits until the state is fresh enough.
    Barrier(ReadSender<Freshness>),
    /// Waits until the state is fresh enough for the query to be submitted.
    Unconfirmed { query: Bytes, outcome: ReadSender<ReadOutput> },
    /// Waits for the result of a query that was submitted to the state machine, whose state may be
    /// as old as this.
    Query { staleness: Option<Duration>, outcome: ReadSender<ReadOutput> },
    /// Waits for the end of a transfer of the leadership.
    Transfer(TransferSender),
    /// Waits for the end of a change of the membership.
    MembershipChange(MembershipChangeSender),
    /// Its caller has a response: it waited for too long.
    Ended,
}

impl Pending {
    const fn is_proposal(&self) -> bool {
        matches!(self, Self::Proposal(..))
    }
}

/// What the driver does next for a read.
#[derive(Debug)]
pub(crate) enum AdmittedRead {
    /// Have the core confirm that the state is fresh enough.
    Confirm(RequestId, ReadConsistency),
    /// Submit the query to the state machine.
    Query(RequestId, Bytes),
}

impl PendingRequests {
    pub(crate) fn new(limits: QueueLimits, ages: Ages, counters: Arc<Counters>) -> Self {
        Self {
            requests: FxHashMap::default(),
            proposals: 0,
            bytes: 0,
            last: 0,
            ended: Vec::new(),
            ages,
            now: Timestamp(0),
            requests_max: limits.pending_max,
            bytes_max: limits.pending_bytes_max,
            counters,
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.requests.len()
    }

    /// The number of pending proposals.
    pub(crate) const fn proposals(&self) -> usize {
        self.proposals
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.requests.is_empty()
    }

    /// How long a proposal or a read may take.
    pub(crate) const fn time_max(&self) -> Duration {
        self.ages.time_max
    }

    /// An id for a request of the driver itself, whose response is dropped.
    pub(crate) const fn unused_id(&mut self) -> RequestId {
        self.last += 1;
        RequestId(self.last)
    }

    /// When the next requests have waited for too long.
    pub(crate) fn deadline(&self) -> Option<Timestamp> {
        if self.is_empty() { None } else { self.ages.deadline() }
    }

    /// Responds to the callers whose proposal or read has waited for too long: its outcome is unknown, or
    /// it has no result. A transfer or a change of the membership ends with the leadership at the latest.
    pub(crate) fn end_old(&mut self, now: Timestamp, leader: Option<NodeId>) {
        self.now = now;
        let Some(first_young) = self.ages.take_old(now) else { return };
        let is_old = |id: &RequestId| first_young.is_none_or(|first| *id < first);
        for (_, Charged { request, .. }) in self.requests.iter_mut().filter(|(id, _)| is_old(id)) {
            if matches!(
                request,
                Pending::Transfer(_) | Pending::MembershipChange(_) | Pending::Ended
            ) || matches!(request, Pending::Proposal(_, end) if self.ages.keeps(*end, now))
            {
                continue;
            }
            match std::mem::replace(request, Pending::Ended) {
                Pending::Proposal(outcome, _) => {
                    self.proposals -= 1;
                    self.counters.proposals_failed_otherwise.add(1);
                    let _ = outcome.send(Err(ProposeError::Unknown { leader }));
                }
                Pending::Barrier(outcome) => {
                    self.counters.reads_failed.add(1);
                    let _ = outcome.send(Err(ReadError::TimedOut));
                }
                Pending::Unconfirmed { outcome, .. } | Pending::Query { outcome, .. } => {
                    self.counters.reads_failed.add(1);
                    let _ = outcome.send(Err(ReadError::TimedOut));
                }
                Pending::Transfer(_) | Pending::MembershipChange(_) | Pending::Ended => {}
            }
        }
    }

    /// Admits a proposal unless its caller no longer waits or the limits refuse it.
    pub(crate) fn admit_proposal(&mut self, proposal: QueuedProposal) -> Option<Proposal> {
        let QueuedProposal { command, outcome, term: _ } = proposal;
        if outcome.is_closed() {
            self.counters.proposals_failed_otherwise.add(1);
            return None;
        }
        if !self.has_room_for(0) {
            self.counters.proposals_busy.add(1);
            let _ = outcome.send(Err(busy(Budget::Pending).into()));
            return None;
        }
        let end = self.ages.extended_end(command.len(), self.now);
        Some(Proposal { id: self.insert(Pending::Proposal(outcome, end), 0), command })
    }

    /// Admits a read unless its caller no longer waits or the limits refuse it.
    pub(crate) fn admit_read(&mut self, read: QueuedRead) -> Option<AdmittedRead> {
        if read.is_cancelled() {
            self.counters.reads_failed.add(1);
            return None;
        }
        let query_bytes = read.query_bytes();
        if !self.has_room_for(query_bytes) {
            self.counters.reads_failed.add(1);
            read.fail(busy(Budget::Pending).into());
            return None;
        }
        match read {
            QueuedRead::Barrier { consistency, outcome } => {
                let id = self.insert(Pending::Barrier(outcome), query_bytes);
                Some(AdmittedRead::Confirm(id, consistency))
            }
            QueuedRead::Query { query, consistency, outcome } => match consistency.confirmation() {
                Some(consistency) => {
                    let id = self.insert(Pending::Unconfirmed { query, outcome }, query_bytes);
                    Some(AdmittedRead::Confirm(id, consistency))
                }
                None => {
                    let id = self.insert(Pending::Query { staleness: None, outcome }, query_bytes);
                    Some(AdmittedRead::Query(id, query))
                }
            },
        }
    }

    /// Admits a transfer of the leadership unless the limits refuse it.
    pub(crate) fn admit_transfer(&mut self, transfer: QueuedTransfer) -> Option<Input> {
        let QueuedTransfer { to, outcome } = transfer;
        if !self.has_room_for(0) {
            let _ = outcome.send(Err(busy(Budget::Pending).into()));
            return None;
        }
        let id = self.insert(Pending::Transfer(outcome), 0);
        Some(Input::TransferLeadership { id, to })
    }

    /// Admits a change of the membership unless the limits refuse it.
    pub(crate) fn admit_membership_change(
        &mut self,
        change: QueuedMembershipChange,
    ) -> Option<Input> {
        let QueuedMembershipChange { change, if_version, outcome, .. } = change;
        if !self.has_room_for(0) {
            let _ = outcome.send(Err(busy(Budget::Pending).into()));
            return None;
        }
        let id = self.insert(Pending::MembershipChange(outcome), 0);
        Some(Input::ChangeMembership(MembershipRequest { id, change, if_version }))
    }

    /// Passes a response of the core to the caller. Returns the query of a linearizable read that
    /// may be submitted to the state machine now.
    pub(crate) fn respond(&mut self, response: Response) -> Option<Bytes> {
        let Response { id, outcome: result } = response;
        let Charged { request, bytes, admitted } = self.remove(id)?;
        match request {
            Pending::Proposal(outcome, _) => {
                self.count_refused_proposal(&result);
                let _ = outcome.send(Err(propose_error(result)));
            }
            Pending::Barrier(outcome) => {
                let freshness = freshness(result);
                if freshness.is_err() {
                    self.counters.reads_failed.add(1);
                }
                let _ = outcome.send(freshness);
            }
            Pending::Unconfirmed { query, outcome } => match freshness(result) {
                Ok(Freshness { staleness, .. }) => {
                    let request = Pending::Query { staleness: Some(staleness), outcome };
                    self.put(id, Charged { request, bytes, admitted });
                    return Some(query);
                }
                Err(error) => {
                    self.counters.reads_failed.add(1);
                    let _ = outcome.send(Err(error));
                }
            },
            Pending::Transfer(outcome) => drop(outcome.send(transferred(result))),
            Pending::MembershipChange(outcome) => drop(outcome.send(membership_changed(result))),
            Pending::Ended => {}
            // The core has responded to it before; the result of the query is still missing.
            request @ Pending::Query { .. } => self.put(id, Charged { request, bytes, admitted }),
        }
        None
    }

    /// Responds to the callers whose requests the applier has completed. Returns the input that
    /// reports its progress to the core.
    pub(crate) fn complete(&mut self, report: ApplierReport) -> Option<Input> {
        match report {
            ApplierReport::Applied { last, outputs } => {
                self.complete_proposals(outputs.into_iter().map(|(id, output)| (id, Ok(output))));
                Some(Input::Applied(last))
            }
            ApplierReport::Durable(index) => Some(Input::DurablyApplied(index)),
            ApplierReport::Failed { failure, request } => {
                if let Some(id) = request {
                    self.counters.proposals_failed_otherwise.add(1);
                    let ApplyFailure { index, reason } = failure.clone();
                    let error = ProposeError::ApplyFailed { index, reason };
                    self.complete_proposals([(id, Err(error))].into_iter());
                }
                Some(Input::ApplyFailed(failure))
            }
            ApplierReport::Queried(results) => {
                for (id, result) in results {
                    self.complete_query(id, result);
                }
                None
            }
        }
    }

    /// Ends all requests: the node stops. The outcome of a proposal is unknown then.
    pub(crate) fn abandon_all(&mut self, leader: Option<NodeId>) {
        (self.bytes, self.proposals) = (0, 0);
        for (_, Charged { request, .. }) in self.requests.drain() {
            let failed = match request {
                Pending::Ended => continue,
                Pending::Transfer(outcome) => {
                    let _ = outcome.send(Err(TransferError::Stopped));
                    continue;
                }
                Pending::MembershipChange(outcome) => {
                    let _ = outcome.send(Err(ChangeMembershipError::Unknown { leader }));
                    continue;
                }
                Pending::Proposal(outcome, _) => {
                    let _ = outcome.send(Err(ProposeError::Unknown { leader }));
                    &self.counters.proposals_failed_otherwise
                }
                Pending::Barrier(outcome) => {
                    let _ = outcome.send(Err(ReadError::Stopped));
                    &self.counters.reads_failed
                }
                Pending::Unconfirmed { outcome, .. } | Pending::Query { outcome, .. } => {
                    let _ = outcome.send(Err(ReadError::Stopped));
                    &self.counters.reads_failed
                }
            };
            failed.add(1);
        }
    }

    /// Frees the room of requests that have ended.
    pub(crate) fn shrink(&mut self) {
        self.requests.shrink_to_fit();
        self.ended.shrink_to_fit();
        self.ages.shrink(self.is_empty());
    }

    fn count_refused_proposal(&self, result: &Outcome) {
        let counter = if let Outcome::Refused(Refusal::Busy { .. }) = result {
            &self.counters.proposals_busy
        } else if let Outcome::Refused(Refusal::NotLeader { .. }) = result {
            &self.counters.proposals_redirected
        } else {
            &self.counters.proposals_failed_otherwise
        };
        counter.add(1);
    }

    /// The callers are woken last and together: a thread that is woken for one of them then finds the others.
    fn complete_proposals(
        &mut self,
        results: impl Iterator<Item = (RequestId, Result<AppliedCommand, ProposeError>)>,
    ) {
        let mut ended = std::mem::take(&mut self.ended);
        for (id, result) in results {
            if let Some(Charged { request: Pending::Proposal(outcome, _), admitted, .. }) =
                self.remove(id)
            {
                ended.push((admitted, outcome, result));
            }
        }
        for batch in ended.chunk_by(|one, next| one.0 == next.0) {
            self.counters
                .proposal_time
                .record_times(self.now.since(batch[0].0), batch.len() as u64);
        }
        for (_, outcome, result) in ended.drain(..) {
            let _ = outcome.send(result);
        }
        self.ended = ended;
    }

    fn complete_query(&mut self, id: RequestId, result: Result<Bytes, QueryError>) {
        if result.is_err() {
            self.counters.reads_failed.add(1);
        }
        if let Some(Charged { request: Pending::Query { staleness, outcome }, .. }) =
            self.remove(id)
        {
            let result = result.map(|output| ReadOutput { output, staleness });
            let _ = outcome.send(result.map_err(ReadError::Query));
        }
    }

    /// Whether the limits permit another request, with a query of this length.
    fn has_room_for(&self, query_bytes: u64) -> bool {
        let bytes = self.bytes.saturating_add(REQUEST_BYTES).saturating_add(query_bytes);
        self.len() < self.requests_max && (self.is_empty() || bytes <= self.bytes_max)
    }

    /// Adds a request under an id that no request had before.
    fn insert(&mut self, request: Pending, query_bytes: u64) -> RequestId {
        self.last += 1;
        let id = RequestId(self.last);
        self.ages.on_request(id, self.now);
        self.put(id, Charged { request, bytes: REQUEST_BYTES + query_bytes, admitted: self.now });
        id
    }

    fn put(&mut self, id: RequestId, charged: Charged) {
        self.bytes += charged.bytes;
        self.proposals += usize::from(charged.request.is_proposal());
        self.requests.insert(id, charged);
    }

    fn remove(&mut self, id: RequestId) -> Option<Charged> {
        let charged = self.requests.remove(&id)?;
        self.bytes -= charged.bytes;
        self.proposals -= usize::from(charged.request.is_proposal());
        Some(charged)
    }
}

fn propose_error(outcome: Outcome) -> ProposeError {
    match outcome {
        Outcome::Refused(Refusal::Stopped) => ProposeError::Stopped,
        Outcome::Refused(refusal) => ProposeError::Refused(refusal),
        Outcome::Unknown { leader } => ProposeError::Unknown { leader },
        Outcome::ReadReady { .. }
        | Outcome::LocalReadReady { .. }
        | Outcome::MembershipChanged { .. }
        | Outcome::Transferred { .. }
        | Outcome::TransferFailed(_) => ProposeError::Unknown { leader: None },
    }
}

/// A read has no effect, so that a read of unknown outcome may be retried like a refused one.
fn freshness(outcome: Outcome) -> Result<Freshness, ReadError> {
    match outcome {
        Outcome::ReadReady { read_index: index } => {
            Ok(Freshness { index, staleness: Duration::ZERO })
        }
        Outcome::LocalReadReady { applied_index: index, staleness } => {
            Ok(Freshness { index, staleness })
        }
        Outcome::Refused(Refusal::Stopped) => Err(ReadError::Stopped),
        Outcome::Refused(refusal) => Err(ReadError::Refused(refusal)),
        Outcome::Unknown { leader: Some(leader) } => {
            Err(ReadError::Refused(Refusal::NotLeader { leader }))
        }
        Outcome::Unknown { leader: None }
        | Outcome::MembershipChanged { .. }
        | Outcome::Transferred { .. }
        | Outcome::TransferFailed(_) => Err(ReadError::Refused(Refusal::NoLeader)),
    }
}

fn transferred(outcome: Outcome) -> Result<NodeId, TransferError> {
    match outcome {
        Outcome::Transferred { leader } => Ok(leader),
        Outcome::TransferFailed(failure) => Err(TransferError::Failed(failure)),
        Outcome::Refused(Refusal::Stopped) => Err(TransferError::Stopped),
        Outcome::Refused(refusal) => Err(TransferError::Refused(refusal)),
        Outcome::Unknown { leader } => {
            Err(TransferError::Failed(TransferFailure::LeadershipLost { leader }))
        }
        Outcome::ReadReady { .. }
        | Outcome::LocalReadReady { .. }
        | Outcome::MembershipChanged { .. } => {
            Err(TransferError::Failed(TransferFailure::LeadershipLost { leader: None }))
        }
    }
}

fn membership_changed(outcome: Outcome) -> Result<LogIndex, ChangeMembershipError> {
    match outcome {
        Outcome::MembershipChanged { version } => Ok(version),
        Outcome::Refused(Refusal::Stopped) => Err(ChangeMembershipError::Stopped),
        Outcome::Refused(refusal) => Err(ChangeMembershipError::Refused(refusal)),
        Outcome::Unknown { leader } => Err(ChangeMembershipError::Unknown { leader }),
        Outcome::ReadReady { .. }
        | Outcome::LocalReadReady { .. }
        | Outcome::Transferred { .. }
        | Outcome::TransferFailed(_) => Err(ChangeMembershipError::Unknown { leader: None }),
    }
}
