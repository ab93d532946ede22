//! Serves the requests that every node has, whatever its state machine is.

use std::time::Duration;

use raft_core::{LogIndex, NodeId, ReadConsistency, RoleKind};
use raft_server_node::{ChangeMembershipError, NodeHandle, ProposeError, ReadError, TransferError};
use raft_server_protocol::settings::retention_change;
use raft_server_protocol::wire::{
    Consistency, LeaderHint, MemberChange, Refusal, RequestBody, ResponseBody, SnapshotRequest,
    SnapshotResponse,
};
use raft_transport_quic::tls::PeerIdentity;

use super::explain::explain;
use super::members::{Members, change_of};
use super::refusals::{for_client, invalid};
use super::saves::{SAVE_PART_BYTES, Saves};
use super::settings;
use super::status::status;
use crate::admission::Admission;
use crate::budgets::ConnectionBudget;
use crate::config::PortConfig;
use crate::in_flight::ChargedResponse;
use crate::timing::{Stage, enter};

/// A node as its clients see it. It checks no rights.
#[derive(Debug)]
pub struct Administration {
    /// The configuration of its port.
    pub config: PortConfig,
    /// The addresses of the members.
    pub members: Members,
    pub(crate) node: NodeHandle,
    pub(crate) saves: Saves,
    pub(crate) admission: Admission,
}

impl Administration {
    /// Another port of the node may share `saves`.
    #[must_use]
    pub fn new(config: PortConfig, node: NodeHandle, saves: Saves) -> Self {
        let admission = Admission::new(node.clone(), config.members.keys().copied());
        Self {
            members: Members::new(&node, config.members.clone()),
            config,
            node,
            saves,
            admission,
        }
    }

    /// Serves a request that is not about keys.
    pub async fn respond(
        &self,
        body: &RequestBody,
        client: &PeerIdentity,
        budget: &ConnectionBudget,
    ) -> ChargedResponse {
        let Self { config, members, node, .. } = self;
        let response = match body {
            RequestBody::Command(_) | RequestBody::Range { .. } => {
                invalid(&"this node is no key-value server: check the endpoints")
            }
            RequestBody::Ping => ResponseBody::Pong,
            RequestBody::Status => {
                ResponseBody::Status(Box::new(status(node, config.space.as_deref(), None).await))
            }
            RequestBody::Members => ResponseBody::Members(members.reports(&node.status().await)),
            RequestBody::Membership => {
                ResponseBody::Membership(members.report(&node.status().await))
            }
            RequestBody::ChangeMembership { change, if_version } => {
                let is_own =
                    matches!(change, MemberChange::Remove { node } if client.node() == Some(*node));
                let _kept_open = is_own.then(|| self.admission.during_own_removal());
                self.change_membership(change.clone(), *if_version).await
            }
            RequestBody::Settings => ResponseBody::Settings(settings::report(node).await),
            RequestBody::ChangeSettings { changes, .. } if retention_change(changes).is_some() => {
                invalid(&"only the key-value server has that setting")
            }
            RequestBody::ChangeSettings { changes, if_version } => {
                let changed = settings::change(node, changes, *if_version).await;
                changed.map_or_else(|error| invalid(&error), |it| self.membership_changed(it))
            }
            RequestBody::Transfer { to } => self.transfer(*to).await,
            RequestBody::Explain => ResponseBody::Explanation(Box::new(explain(node).await)),
            RequestBody::Snapshot(request) => return self.snapshot(request, client, budget).await,
        };
        (response, None)
    }

    /// The response to a command that has failed.
    #[must_use]
    pub fn without_output(&self, error: &ProposeError) -> ResponseBody {
        match *error {
            ProposeError::Refused(refusal) => ResponseBody::Refused(self.refusal(refusal)),
            ProposeError::Unknown { leader } => {
                ResponseBody::Unknown { leader: leader.map(|node| self.members.hint(node)) }
            }
            ProposeError::ApplyFailed { .. } => ResponseBody::Failed { reason: error.to_string() },
            // The client turns to another node.
            ProposeError::Restoring { .. } => {
                ResponseBody::Refused(Refusal::Unreadable { reason: error.to_string() })
            }
            ProposeError::Stopped => ResponseBody::Refused(Refusal::Stopped),
            // Nothing says that the command had no effect.
            ProposeError::OtherTerm { .. } | _ => ResponseBody::Unknown { leader: None },
        }
    }

    /// Waits until the state of this node is as fresh as so many reads require.
    /// Returns how old it may be then.
    ///
    /// # Errors
    /// The refusal of those reads.
    pub async fn wait_until_readable(
        &self,
        consistency: Consistency,
        reads: usize,
    ) -> Result<Option<Duration>, Refusal> {
        let node = &self.node;
        if let Some(found) = node.contradiction() {
            return Err(self.refusal_of_read(ReadError::Contradiction(found)));
        }
        let consistency = match consistency {
            Consistency::Serializable => return Ok(None),
            Consistency::Linearizable => ReadConsistency::Linearizable,
            Consistency::Leased => ReadConsistency::Leased,
            Consistency::Bounded { staleness_ms_max } => {
                ReadConsistency::Local { staleness_max: Duration::from_millis(staleness_ms_max) }
            }
        };
        enter(Stage::ReadIndex);
        let freshness = node.read_barrier_for(reads, consistency).await;
        freshness.map(|it| Some(it.staleness)).map_err(|error| self.refusal_of_read(error))
    }

    /// The refusal of a read that has failed.
    pub fn refusal_of_read(&self, error: ReadError) -> Refusal {
        let reason = match error {
            ReadError::Refused(refusal) => {
                return for_client(refusal, |leader| self.members.hint(leader));
            }
            ReadError::Stopped => return Refusal::Stopped,
            ReadError::Query(error) => error.reason,
            ReadError::Contradiction(found) => found.to_string(),
            ReadError::Restoring { .. } | ReadError::TimedOut | _ => error.to_string(),
        };
        Refusal::Unreadable { reason }
    }

    async fn transfer(&self, to: Option<NodeId>) -> ResponseBody {
        if let Some(to) = to.filter(|to| self.members.is_witness(*to)) {
            let reason = format!("node {to} is a witness: name a full member");
            return ResponseBody::Refused(Refusal::NotTransferred { reason });
        }
        // A retry of a request whose response was lost finds that the target leads.
        let leads = self.node.leadership().role == RoleKind::Leader;
        if leads && to == Some(self.config.node) {
            return ResponseBody::Transferred { leader: self.config.node };
        }
        match self.node.transfer_leadership(to).await {
            Ok(leader) => ResponseBody::Transferred { leader },
            Err(TransferError::Refused(refusal)) => ResponseBody::Refused(self.refusal(refusal)),
            Err(TransferError::Stopped) => ResponseBody::Refused(Refusal::Stopped),
            Err(error) => {
                ResponseBody::Refused(Refusal::NotTransferred { reason: error.to_string() })
            }
        }
    }

    async fn change_membership(
        &self,
        change: MemberChange,
        if_version: Option<LogIndex>,
    ) -> ResponseBody {
        // Only the leader knows the membership that the change is made to.
        if self.node.leadership().role == RoleKind::Leader
            && let Err(shared) = self.members.check_addresses(&change)
        {
            let reason = shared.to_string();
            return ResponseBody::Refused(Refusal::MembershipNotChanged { reason });
        }
        let changed = self.node.change_membership(change_of(change), if_version).await;
        self.membership_changed(changed)
    }

    fn membership_changed(&self, changed: Result<LogIndex, ChangeMembershipError>) -> ResponseBody {
        match changed {
            Ok(version) => ResponseBody::MembershipChanged { version },
            Err(ChangeMembershipError::Refused(refusal)) => {
                ResponseBody::Refused(self.refusal(refusal))
            }
            Err(ChangeMembershipError::Unknown { leader }) => {
                ResponseBody::Unknown { leader: leader.map(|node| self.members.hint(node)) }
            }
            Err(ChangeMembershipError::Stopped) => ResponseBody::Refused(Refusal::Stopped),
            Err(ChangeMembershipError::QuorumAtRisk(risk)) => {
                ResponseBody::Refused(Refusal::MembershipNotChanged { reason: risk.to_string() })
            }
            Err(_) => ResponseBody::Unknown { leader: None },
        }
    }

    /// The leader, if this node knows that it is another full member.
    pub fn other_leader(&self) -> Option<LeaderHint> {
        let leader = self.node.leadership().leader.filter(|leader| *leader != self.config.node)?;
        (!self.members.is_witness(leader)).then(|| self.members.hint(leader))
    }

    fn refusal(&self, refusal: raft_core::Refusal) -> Refusal {
        for_client(refusal, |leader| self.members.hint(leader))
    }

    async fn snapshot(
        &self,
        request: &SnapshotRequest,
        client: &PeerIdentity,
        budget: &ConnectionBudget,
    ) -> ChargedResponse {
        let (response, mut charge) = match *request {
            SnapshotRequest::CompactLog => {
                let response = match self.node.compact().await {
                    Ok(first_index) => SnapshotResponse::Compacted { first_index },
                    Err(error) => SnapshotResponse::Failed { reason: error.to_string() },
                };
                (response, None)
            }
            SnapshotRequest::Begin => (self.saves.begin(client, &self.node).await, None),
            SnapshotRequest::Read { id, offset } => {
                let charge = budget.charge(SAVE_PART_BYTES as u64).await;
                (self.saves.read(client, id, offset).await, charge)
            }
        };
        let bytes = if let SnapshotResponse::Part(part) = &response { part.len() } else { 0 };
        charge.iter_mut().for_each(|charge| charge.correct(bytes as u64));
        (ResponseBody::Snapshot(response), charge)
    }
}
