//! Transfers and changes of the membership that any node accepts, on their way to the leader and back.
//!
//! A request is sent once, and again in the earlier form if the leader does not know its form. The handle decides whether
//! to make it again (`handle/retries`). Every change that is not forced passes a [`QuorumGuard`].

use std::hash::{BuildHasher, RandomState};
use std::mem;
use std::sync::Arc;

use raft_core::ports::{NotSent, Transport};
use raft_core::{
    Budget, Identity, Incarnation, LogIndex, MembershipRefusal, Message, Node, NodeId, Refusal,
    RoleKind, Term, Timestamp,
};
use tokio::sync::oneshot::error::TryRecvError;
use tokio::sync::oneshot::{self, Receiver, Sender};

use super::clock_questions::ClockQuestions;
use super::quorum_guard::{Held, QuorumGuard};
use crate::error::{ChangeMembershipError, TransferError};
use crate::mailbox::{
    Arrivals, ForwardId, HostMessage, Inquiry, LeaderRequest, LeaderResponse, QueuedLeaderRequest,
    QueuedMembershipChange, QueuedTransfer, ServiceMessages, busy,
};

/// The name by which log filters select this file.
const TARGET: &str = "raft_server::node::driver::forwarding";

/// The requests of this node that may wait for a leader. It carries out one at a time.
const SENT_MAX: usize = 16;

/// The requests that this node has sent to a leader, and those that it serves as one.
pub(super) struct Forwarding {
    own: Identity,
    /// Begins at random: a response for an earlier process must not complete a request of this one.
    next_id: u64,
    sent: Vec<Sent>,
    served: Vec<(Origin, Served)>,
    guard: QuorumGuard,
    /// Whether the node shuts down, and serves no further requests.
    is_draining: bool,
    services: Arc<ServiceMessages>,
}

struct Sent {
    id: ForwardId,
    leader: NodeId,
    queued: QueuedLeaderRequest,
}

/// Who receives a response.
enum Origin {
    Caller(Sender<LeaderResponse>),
    Peer(NodeId, ForwardId),
}

/// A request that the core of this node carries out.
enum Served {
    Transfer(Receiver<Result<NodeId, TransferError>>),
    Change(Receiver<Result<LogIndex, ChangeMembershipError>>),
}

impl Forwarding {
    pub(super) fn new(own: Identity, services: Arc<ServiceMessages>) -> Self {
        let next_id = RandomState::new().hash_one(own.node);
        let (sent, served, guard) = Default::default();
        Self { own, next_id, sent, served, guard, is_draining: false, services }
    }

    /// Takes the requests of callers and the messages of hosts. What this node is to carry out now is a transfer or a
    /// change in `arrivals` afterwards.
    pub(super) fn take(
        &mut self,
        arrivals: &mut Arrivals,
        now: Timestamp,
        core: &Node,
        transport: &dyn Transport,
        clocks: ClockQuestions<'_>,
    ) {
        self.is_draining |= arrivals.shutdown;
        let mut passed = self.take_messages(arrivals, now, core, transport, clocks);
        for queued in mem::take(&mut arrivals.leader_requests) {
            self.route(queued, arrivals, core, transport);
        }
        for queued in mem::take(&mut arrivals.membership_changes) {
            if queued.is_forced {
                passed.push(Held::Own(queued));
            } else {
                let (id, change) = (self.new_id(), queued.change.clone());
                passed.extend(self.guard.hold(id, change, Held::Own(queued), (core, now)));
            }
        }
        for held in passed.into_iter().chain(self.guard.release(core, now, transport)) {
            match held {
                Held::Own(queued) => arrivals.membership_changes.push(queued),
                Held::ForLeader(queued) => match core.leader().filter(|it| *it != self.own.node) {
                    Some(leader) => self.send(queued, leader, core.term(), transport),
                    None => drop(queued.outcome.send(LeaderResponse::Refused(Refusal::NoLeader))),
                },
            }
        }
        if self.is_draining {
            self.guard.refuse_all();
        }
    }

    /// The core is about to get this message.
    pub(super) fn on_message(&mut self, message: &Message, core: &Node) {
        self.guard.on_message(message, core);
    }

    /// Whether it serves and checks no request.
    pub(super) fn is_idle(&self) -> bool {
        self.served.is_empty() && self.deadline().is_none()
    }

    /// When [`take`](Self::take) has to be called again although nothing happens.
    pub(super) fn deadline(&self) -> Option<Timestamp> {
        self.guard.deadline()
    }

    /// Responds to the served requests that have ended.
    pub(super) fn respond(&mut self, transport: &dyn Transport) {
        for (origin, mut served) in mem::take(&mut self.served) {
            let response = match &mut served {
                Served::Transfer(outcome) => outcome.try_recv().map(LeaderResponse::from),
                Served::Change(outcome) => outcome.try_recv().map(LeaderResponse::from),
            };
            match response {
                Ok(response) => origin.respond(response, transport),
                Err(TryRecvError::Closed) => origin.respond(LeaderResponse::Unknown, transport),
                // The guard drops a change for which nobody waits.
                Err(TryRecvError::Empty) if origin.is_cancelled() => {}
                Err(TryRecvError::Empty) => self.served.push((origin, served)),
            }
        }
    }

    /// Returns the changes that are to be sent again now, in the earlier form.
    fn take_messages(
        &mut self,
        arrivals: &mut Arrivals,
        now: Timestamp,
        core: &Node,
        transport: &dyn Transport,
        clocks: ClockQuestions<'_>,
    ) -> Vec<Held> {
        let mut passed = Vec::new();
        for (from, payload) in mem::take(&mut arrivals.host_messages) {
            match HostMessage::decode(&payload) {
                Ok(HostMessage::Request {
                    id,
                    request: LeaderRequest::Evidence { of, for_node, write_after },
                    ..
                }) => {
                    if of == self.own.node {
                        arrivals.inquiries.push(Inquiry { id, for_node, write_after });
                    } else if from == for_node {
                        let _ = transport.send_to_host(of, payload);
                    }
                }
                Ok(HostMessage::Request { id, request: LeaderRequest::Clocks, .. }) => {
                    clocks.respond(from, id, transport);
                }
                Ok(HostMessage::Clocks { id, readings }) => {
                    clocks.complete(from, id, Some(readings))
                }
                Ok(HostMessage::Evidence { id, evidence }) => {
                    self.guard.on_evidence(from, id);
                    self.services.inquiries.complete(from, id, Some(*evidence));
                }
                Ok(HostMessage::Request { id, term, incarnation, request }) => {
                    let origin = Origin::Peer(from, id);
                    match self.refusal(core, from, incarnation, term) {
                        Some(refusal) if request != LeaderRequest::Ping => {
                            origin.respond(LeaderResponse::Refused(refusal), transport)
                        }
                        Some(_) | None => self.serve(request, origin, arrivals, transport),
                    }
                }
                Ok(HostMessage::Response { id, response }) => {
                    if response == LeaderResponse::Unsupported {
                        self.services.inquiries.complete(from, id, None);
                        clocks.complete(from, id, None);
                    }
                    self.guard.on_response((from, id), &response, core);
                    passed.extend(self.on_response((from, id), response, (core, now)));
                }
                Ok(HostMessage::Service(payload)) => self.services.deliver(from, payload.into()),
                Ok(HostMessage::Digests(digests)) => arrivals.peer_digests.push((from, digests)),
                Ok(HostMessage::Files(message)) => arrivals.files_messages.push((from, message)),
                Ok(HostMessage::Health(message)) => arrivals.health_messages.push((from, message)),
                Err(Some(id)) => {
                    Origin::Peer(from, id).respond(LeaderResponse::Unsupported, transport)
                }
                Err(None) => {
                    tracing::debug!(target: TARGET, %from, "a host message of an unknown kind is dropped")
                }
            }
        }
        passed
    }

    fn route(
        &mut self,
        queued: QueuedLeaderRequest,
        arrivals: &mut Arrivals,
        core: &Node,
        transport: &dyn Transport,
    ) {
        match core.leader() {
            _ if queued.outcome.is_closed() => {}
            Some(leader) if leader != self.own.node => {
                self.send(queued, leader, core.term(), transport)
            }
            Some(_) | None => {
                self.serve(queued.request, Origin::Caller(queued.outcome), arrivals, transport)
            }
        }
    }

    /// Completes a request that was sent. Returns a change that is to be sent again now, in the earlier form.
    fn on_response(
        &mut self,
        (from, id): (NodeId, ForwardId),
        response: LeaderResponse,
        core_now: (&Node, Timestamp),
    ) -> Option<Held> {
        let position = self.sent.iter().position(|sent| (sent.id, sent.leader) == (id, from))?;
        let QueuedLeaderRequest { request, outcome } = self.sent.remove(position).queued;
        let is_forced = matches!(request, LeaderRequest::ForcedChange { .. });
        if let LeaderRequest::GuardedChange { change, if_version }
        | LeaderRequest::ForcedChange { change, if_version } = request
            && response == LeaderResponse::Unsupported
        {
            if change.names_witness() {
                // That release would take the witness for a full member.
                let refusal = Refusal::Membership(MembershipRefusal::WitnessUnsupported);
                let _ = outcome.send(LeaderResponse::Refused(refusal));
                return None;
            }
            let request = LeaderRequest::ChangeMembership { change: change.clone(), if_version };
            let held = Held::ForLeader(QueuedLeaderRequest { request, outcome });
            let id = self.new_id();
            return if is_forced {
                Some(held)
            } else {
                self.guard.hold(id, change, held, core_now)
            };
        }
        let _ = outcome.send(response);
        None
    }

    const fn new_id(&mut self) -> ForwardId {
        self.next_id = self.next_id.wrapping_add(1);
        self.next_id.to_be_bytes()
    }

    fn send(
        &mut self,
        queued: QueuedLeaderRequest,
        leader: NodeId,
        term: Term,
        transport: &dyn Transport,
    ) {
        self.sent.retain(|sent| !sent.queued.outcome.is_closed());
        if self.sent.len() >= SENT_MAX {
            let _ = queued.outcome.send(LeaderResponse::Refused(busy(Budget::QueuedChanges)));
            return;
        }
        let (id, incarnation, request) =
            (self.new_id(), self.own.incarnation, queued.request.clone());
        let message = HostMessage::Request { id, term, incarnation, request };
        let response = match transport.send_to_host(leader, message.encode()) {
            Ok(()) => return self.sent.push(Sent { id, leader, queued }),
            Err(NotSent::Unsupported) => LeaderResponse::Unsupported,
            Err(NotSent::Unreachable) => LeaderResponse::Refused(Refusal::NoLeader),
        };
        let _ = queued.outcome.send(response);
    }

    fn serve(
        &mut self,
        request: LeaderRequest,
        origin: Origin,
        arrivals: &mut Arrivals,
        transport: &dyn Transport,
    ) {
        let is_forced = matches!(request, LeaderRequest::ForcedChange { .. });
        let served = match request {
            LeaderRequest::Transfer { to } => {
                let (outcome, receiver) = oneshot::channel();
                arrivals.transfers.push(QueuedTransfer { to, outcome });
                Served::Transfer(receiver)
            }
            LeaderRequest::ChangeMembership { change, if_version }
            | LeaderRequest::GuardedChange { change, if_version }
            | LeaderRequest::ForcedChange { change, if_version } => {
                let (outcome, receiver) = oneshot::channel();
                let queued = QueuedMembershipChange { change, if_version, is_forced, outcome };
                arrivals.membership_changes.push(queued);
                Served::Change(receiver)
            }
            // No caller queues them, and `take` serves them for a peer.
            LeaderRequest::Evidence { .. } | LeaderRequest::Clocks => return,
            LeaderRequest::Ping => {
                return origin.respond(LeaderResponse::Present(self.own.incarnation), transport);
            }
        };
        self.served.push((origin, served));
    }

    /// Why the request of a peer is not served. A removed node stays connected for a while.
    fn refusal(
        &self,
        core: &Node,
        from: NodeId,
        incarnation: Incarnation,
        term: Term,
    ) -> Option<Refusal> {
        if self.is_draining || (core.role(), core.term()) != (RoleKind::Leader, term) {
            return Some(Refusal::NoLeader);
        }
        let is_member = core.membership_at(core.last_log().index).is_some_and(|(_, members)| {
            members.contains(from)
                && members.incarnation(from).is_none_or(|pinned| pinned == incarnation)
        });
        (!is_member).then_some(Refusal::Membership(MembershipRefusal::NotAMember(from)))
    }
}

impl Origin {
    fn is_cancelled(&self) -> bool {
        matches!(self, Self::Caller(outcome) if outcome.is_closed())
    }

    /// For a peer that the response does not reach, the outcome is unknown.
    fn respond(self, response: LeaderResponse, transport: &dyn Transport) {
        match self {
            Self::Caller(outcome) => {
                let _ = outcome.send(response);
            }
            Self::Peer(peer, id) => {
                let _ =
                    transport.send_to_host(peer, HostMessage::Response { id, response }.encode());
            }
        }
    }
}
