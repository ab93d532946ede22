//! Transfers and changes of the membership that any node accepts, on their way to the leader and back.
//!
//! A request is sent once. The handle decides whether to make it again (`handle/retries`).

use std::hash::{BuildHasher, RandomState};
use std::mem;
use std::sync::Arc;

use raft_core::ports::{NotSent, Transport};
use raft_core::{
    Budget, Identity, Incarnation, LogIndex, MembershipRefusal, Node, NodeId, Refusal, RoleKind,
    Term,
};
use tokio::sync::oneshot::error::TryRecvError;
use tokio::sync::oneshot::{self, Receiver, Sender};

use crate::error::{ChangeMembershipError, TransferError};
use crate::mailbox::arrivals::Arrivals;
use crate::mailbox::host_message::{ForwardId, HostMessage, LeaderRequest, LeaderResponse};
use crate::mailbox::queue_limits::busy;
use crate::mailbox::request::{QueuedLeaderRequest, QueuedMembershipChange, QueuedTransfer};
use crate::mailbox::service_messages::ServiceMessages;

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
    /// Whether the node shuts down, and serves no further requests.
    is_draining: bool,
    services: Arc<ServiceMessages>,
}

struct Sent {
    id: ForwardId,
    leader: NodeId,
    outcome: Sender<LeaderResponse>,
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
        Self { own, next_id, sent: Vec::new(), served: Vec::new(), is_draining: false, services }
    }

    /// Takes the requests of callers and the messages of hosts. What this node is to carry out becomes a
    /// transfer or a change in `arrivals`.
    pub(super) fn take(&mut self, arrivals: &mut Arrivals, core: &Node, transport: &dyn Transport) {
        self.is_draining |= arrivals.shutdown;
        for queued in mem::take(&mut arrivals.leader_requests) {
            match core.leader() {
                _ if queued.outcome.is_closed() => {}
                Some(leader) if leader != self.own.node => {
                    self.send(queued, leader, core.term(), transport)
                }
                Some(_) | None => {
                    self.serve(queued.request, Origin::Caller(queued.outcome), arrivals)
                }
            }
        }
        for (from, payload) in mem::take(&mut arrivals.host_messages) {
            match HostMessage::decode(&payload) {
                Ok(HostMessage::Request { id, term, incarnation, request }) => {
                    let origin = Origin::Peer(from, id);
                    match self.refusal(core, from, incarnation, term) {
                        Some(refusal) => {
                            origin.respond(LeaderResponse::Refused(refusal), transport)
                        }
                        None => self.serve(request, origin, arrivals),
                    }
                }
                Ok(HostMessage::Response { id, response }) => {
                    for sent in
                        self.sent.extract_if(.., |sent| (sent.id, sent.leader) == (id, from))
                    {
                        let _ = sent.outcome.send(response);
                    }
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
                Err(TryRecvError::Empty) => self.served.push((origin, served)),
            }
        }
    }

    fn send(
        &mut self,
        queued: QueuedLeaderRequest,
        leader: NodeId,
        term: Term,
        transport: &dyn Transport,
    ) {
        let QueuedLeaderRequest { request, outcome } = queued;
        self.sent.retain(|sent| !sent.outcome.is_closed());
        if self.sent.len() >= SENT_MAX {
            let _ = outcome.send(LeaderResponse::Refused(busy(Budget::QueuedChanges)));
            return;
        }
        self.next_id = self.next_id.wrapping_add(1);
        let (id, incarnation) = (self.next_id.to_be_bytes(), self.own.incarnation);
        let message = HostMessage::Request { id, term, incarnation, request };
        let response = match transport.send_to_host(leader, message.encode()) {
            Ok(()) => return self.sent.push(Sent { id, leader, outcome }),
            Err(NotSent::Unsupported) => LeaderResponse::Unsupported,
            Err(NotSent::Unreachable) => LeaderResponse::Refused(Refusal::NoLeader),
        };
        let _ = outcome.send(response);
    }

    fn serve(&mut self, request: LeaderRequest, origin: Origin, arrivals: &mut Arrivals) {
        let served = match request {
            LeaderRequest::Transfer { to } => {
                let (outcome, receiver) = oneshot::channel();
                arrivals.transfers.push(QueuedTransfer { to, outcome });
                Served::Transfer(receiver)
            }
            LeaderRequest::ChangeMembership { change, if_version } => {
                let (outcome, receiver) = oneshot::channel();
                arrivals.membership_changes.push(QueuedMembershipChange {
                    change,
                    if_version,
                    outcome,
                });
                Served::Change(receiver)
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
