//! Serves one request.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use raft_core::{ClusterId, LogIndex, NodeId, RoleKind};
use raft_server_node::{ChangeMembershipError, NodeHandle, ProposeError, TransferError};
use raft_server_protocol::commands::{
    Command, Limits, Op, Outcome, Output, Revision, StoreRefusal,
};
use raft_server_protocol::settings::{Retention, SettingChange, SettingError, retention_change};
use raft_server_protocol::space::SpaceMonitor;
use raft_server_protocol::wire::{
    LeaderHint, MemberChange, Refusal, RequestBody, ResponseBody, SnapshotRequest, SnapshotResponse,
};
use raft_server_store::KvReader;
use raft_server_store::access::Grants;
use raft_server_store::etcd_types::store::Account;
use raft_transport_quic::tls::PeerIdentity;

use super::client::{ChargedResponse, Client, corrected};
use super::commands::{CommandError, Commands};
use super::config::{ClientApiConfig, MemberAddresses};
use super::disk_reads::DiskReads;
use super::explain::explain;
use super::members::{Members, change_of};
use super::reads::PassedBarrier;
use super::refusals::{for_client, invalid};
use super::response_size::output_bytes_max;
use super::status::status;
use super::{admission, settings, timing};
use crate::service::{
    Candidate, Compaction, ConnectionBudget, NoOutput, Refused, Retry, SAVE_PART_BYTES, Saves,
    Services,
};

/// Serves the requests of all connections.
#[derive(Debug)]
pub(super) struct Service {
    cluster: ClusterId,
    node_id: NodeId,
    members: Members,
    limits: Limits,
    space: Option<Arc<SpaceMonitor>>,
    node: NodeHandle,
    commands: Commands,
    reader: KvReader,
    disk_reads: DiskReads,
    saves: Saves,
    services: Services,
}

impl Service {
    pub(super) fn new(config: &ClientApiConfig, services: Services) -> Self {
        let (node, reader) =
            (services.replica().node().clone(), services.replica().reader().clone());
        Self {
            cluster: config.cluster,
            node_id: config.node,
            members: Members::new(&node, config.members.clone()),
            limits: config.limits,
            space: config.space.clone(),
            commands: Commands::new(services.clone(), config.retries_commands),
            node,
            disk_reads: DiskReads::new(services.replica().read_threads().clone()),
            reader,
            saves: services.backups().saves().clone(),
            services,
        }
    }

    pub(super) const fn services(&self) -> &Services {
        &self.services
    }

    pub(super) fn set_members(&self, members: BTreeMap<NodeId, MemberAddresses>) {
        self.members.set_listed(members);
    }

    pub(super) const fn disk_reads(&self) -> &DiskReads {
        &self.disk_reads
    }

    pub(super) const fn reader(&self) -> &KvReader {
        &self.reader
    }

    /// A client with these rights and this budget.
    pub(super) const fn client<'a>(
        &'a self,
        identity: &'a PeerIdentity,
        grants: &'a Grants,
        budget: &'a ConnectionBudget,
    ) -> Client<'a> {
        let Self { services, limits, members, disk_reads, .. } = self;
        Client { identity, grants, budget, services, limits, members, disk_reads }
    }

    pub(super) const fn saves(&self) -> &Saves {
        &self.saves
    }

    /// The client addresses of the members.
    pub(super) fn client_addresses(&self) -> Vec<(NodeId, String)> {
        self.members.client_addresses()
    }

    /// Serves one request, if the client may make it. The memory of the response is charged to the budget
    /// until the charge is dropped. `barrier` is the one that a read has waited for already.
    ///
    /// Its parts borrow the request. The future of each would otherwise have a copy of it.
    pub(super) async fn serve(
        &self,
        client: &Client<'_>,
        body: &RequestBody,
        barrier: Option<&PassedBarrier>,
    ) -> ChargedResponse {
        client.timed(timing::method(body), || self.respond(client, body, barrier)).await
    }

    async fn respond(
        &self,
        client: &Client<'_>,
        body: &RequestBody,
        barrier: Option<&PassedBarrier>,
    ) -> ChargedResponse {
        if !is_about_the_node(body)
            && let Err(error) = self.services.corruption().check_state().await
        {
            return (ResponseBody::Refused(admission::unavailable(&error)), None);
        }
        if !matches!(body, RequestBody::Command(_))
            && let Err(refused) = self.permit(client, body).await
        {
            return (refused, None);
        }
        match body {
            RequestBody::Command(command) => self.command(client, command).await,
            RequestBody::Range { request, consistency } => {
                let served = client.range(request, *consistency, barrier).await;
                if matches!(served.0, ResponseBody::Range { .. }) {
                    self.services.replica().count_read();
                }
                served
            }
            RequestBody::Ping => (ResponseBody::Pong, None),
            // Futures that few requests need are boxed: every request would take their memory, and the time to
            // move it.
            RequestBody::Status => {
                let status = status(self.cluster, &self.node, &self.reader, self.space.as_deref());
                (ResponseBody::Status(Box::new(Box::pin(status).await)), None)
            }
            RequestBody::Members => {
                let status = Box::pin(self.node.status()).await;
                (ResponseBody::Members(self.members.reports(&status)), None)
            }
            RequestBody::Membership => {
                let status = Box::pin(self.node.status()).await;
                (ResponseBody::Membership(self.members.report(&status)), None)
            }
            RequestBody::ChangeMembership { change, if_version } => {
                (Box::pin(self.change_membership(change.clone(), *if_version)).await, None)
            }
            RequestBody::Settings => {
                let report = Box::pin(settings::report(&self.services, &self.disk_reads)).await;
                (report.map_or_else(ResponseBody::Refused, ResponseBody::Settings), None)
            }
            RequestBody::ChangeSettings { changes, if_version } => {
                (Box::pin(self.change_settings(changes, *if_version)).await, None)
            }
            RequestBody::Transfer { to } => (Box::pin(self.transfer(*to)).await, None),
            RequestBody::Explain => {
                (ResponseBody::Explanation(Box::new(Box::pin(explain(&self.node)).await)), None)
            }
            RequestBody::Snapshot(request) => Box::pin(self.snapshot(request, client)).await,
        }
    }

    /// Checks readiness and rights for a request that is no command.
    async fn permit(&self, client: &Client<'_>, body: &RequestBody) -> Result<(), ResponseBody> {
        if !is_about_the_node(body) {
            let replayed = self.services.readiness().until_replayed().await;
            replayed.map_err(|error| ResponseBody::Refused(admission::unavailable(&error)))?;
        }
        let user = self.services.auth().user_of_certificate(client.grants);
        let grants = user.as_ref().map_or(client.grants, |(grants, _)| grants);
        grants.permit(body).map_err(|denied| invalid(&denied))
    }

    async fn command(&self, client: &Client<'_>, command: &Command) -> ChargedResponse {
        timing::note_op(&command.op);
        let encoded = command.encode();
        if let Err(exceeded) = self.limits.check(command, encoded.len()) {
            return (invalid(&exceeded), None);
        }
        let (&Client { grants, budget, .. }, output_bytes_max) =
            (client, output_bytes_max(command, &self.limits));
        let candidate = Candidate::Native { grants, budget, command, output_bytes_max };
        let mut passed = match self.services.gate().pass_gate(candidate).await {
            Ok(passed) => passed,
            Err(refused) => return (Box::pin(self.refuse(client, command, refused)).await, None),
        };
        let (grants, account) =
            passed.user.as_ref().map_or((grants, None), |(it, account)| (it, Some(account)));
        let response = self.propose(command, encoded, account).await;
        if let ResponseBody::Output(output) = &response
            && let Err(denied) = grants.permit_output(output)
        {
            return (invalid(&denied), None);
        }
        corrected(response, passed.room.take())
    }

    async fn snapshot(&self, request: &SnapshotRequest, client: &Client<'_>) -> ChargedResponse {
        let (response, charge) = match *request {
            SnapshotRequest::CompactLog => {
                let response = match self.node.compact().await {
                    Ok(first_index) => SnapshotResponse::Compacted { first_index },
                    Err(error) => SnapshotResponse::Failed { reason: error.to_string() },
                };
                (response, None)
            }
            SnapshotRequest::Begin => (self.saves.begin(client.identity, &self.node).await, None),
            SnapshotRequest::Read { id, offset } => {
                let charge = client.budget.charge(SAVE_PART_BYTES as u64).await;
                (self.saves.read(client.identity, id, offset).await, charge)
            }
        };
        corrected(ResponseBody::Snapshot(response), charge)
    }

    async fn propose(
        &self,
        command: &Command,
        encoded: Bytes,
        account: Option<&Account>,
    ) -> ResponseBody {
        let proposed = self.commands.propose(command, encoded, account).await;
        proposed.map_or_else(|failure| self.without_output(failure), ResponseBody::Output)
    }

    fn without_output(&self, failure: CommandError) -> ResponseBody {
        let error = match failure {
            CommandError::NoOutput(NoOutput::Node(error)) => error,
            CommandError::NoOutput(NoOutput::Crowded(refusal)) => ProposeError::Refused(refusal),
            CommandError::NoOutput(NoOutput::NoSpace(no_space, space_use)) => {
                return ResponseBody::Refused(admission::refusal_for_space(no_space, space_use));
            }
            CommandError::NoOutput(NoOutput::NotCalled(_) | NoOutput::Failed(_)) => {
                ProposeError::Unknown { leader: None }
            }
            CommandError::Denied(denied) => return invalid(&denied),
            CommandError::Unreadable(error) => {
                return ResponseBody::Failed { reason: format!("unreadable output: {error}") };
            }
        };
        match error {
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

    /// The response to a command that has not passed the gate.
    async fn refuse(&self, client: &Client<'_>, command: &Command, why: Refused) -> ResponseBody {
        ResponseBody::Refused(match why {
            Refused::Denied(denied) => return invalid(&denied),
            Refused::TooMuchWork(refusal) => return self.refuse_for_cost(command, refusal).await,
            Refused::Alarm(alarm) => admission::refusal_for_alarm(alarm),
            Refused::NoTurn => admission::no_turn(),
            Refused::Behind(error) => client.refusal_of_read(error),
            Refused::Other(error) => admission::unavailable(&error),
        })
    }

    async fn refuse_for_cost(&self, command: &Command, refusal: StoreRefusal) -> ResponseBody {
        if self.node.leadership().role != RoleKind::Leader {
            // The state of this node may be an old one.
            let refusal = match self.other_leader() {
                Some(leader) => Refusal::NotLeader { leader },
                None => Refusal::NoLeader,
            };
            return ResponseBody::Refused(refusal);
        }
        let refused = |revision| {
            let outcome = Outcome::Refused(refusal);
            ResponseBody::Output(Output { revision, outcome })
        };
        let Some(session) = command.session else { return refused(self.reader.revision()) };
        // An earlier attempt may be in the log. A command that no node applies takes the serial in the session,
        // so that the response is the output of that attempt, or else none can be applied later.
        let op = Op::Compact(Revision(u64::MAX));
        let nothing = Command { session: Some(session), op };
        let encoded = nothing.encode();
        let response = self.propose(&nothing, encoded, None).await;
        if let ResponseBody::Output(Output {
            revision,
            outcome: Outcome::Refused(StoreRefusal::FutureRevision { .. }),
        }) = response
        {
            return refused(revision);
        }
        response
    }

    async fn transfer(&self, to: Option<NodeId>) -> ResponseBody {
        // A retry of a request whose response was lost finds that the target leads.
        let leads = self.node.leadership().role == RoleKind::Leader;
        if leads && to == Some(self.node_id) {
            return ResponseBody::Transferred { leader: self.node_id };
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

    async fn change_settings(
        &self,
        changes: &[SettingChange],
        if_version: Option<LogIndex>,
    ) -> ResponseBody {
        match retention_change(changes) {
            None => {}
            Some(Ok(retention)) if if_version.is_none() => return self.retain(retention).await,
            Some(Ok(_)) => return invalid(&SettingError::RetentionWithOthers),
            Some(Err(error)) => return invalid(&error),
        }
        match settings::change(&self.node, changes, if_version).await {
            Ok(changed) => self.membership_changed(changed),
            Err(error) => ResponseBody::Refused(Refusal::Invalid { reason: error.to_string() }),
        }
    }

    async fn retain(&self, retention: Option<Retention>) -> ResponseBody {
        if let Some(reason) = self.services.compaction().obstacle_to_retention().await {
            return invalid(&reason);
        }
        let proposal = Compaction::retention_proposal(retention);
        match self.services.proposer().propose_with(&proposal, Retry::Never).await {
            Ok(_) => {
                let version = self.node.status().await.raft.membership_version;
                ResponseBody::MembershipChanged { version }
            }
            Err(failure) => self.without_output(CommandError::NoOutput(failure)),
        }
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

    /// The leader, if this node knows that it is another one.
    pub(super) fn other_leader(&self) -> Option<LeaderHint> {
        let leader = self.node.leadership().leader.filter(|leader| *leader != self.node_id)?;
        Some(self.members.hint(leader))
    }

    fn refusal(&self, refusal: raft_core::Refusal) -> Refusal {
        for_client(refusal, |leader| self.members.hint(leader))
    }
}

/// Whether a request needs neither the keys nor the rights. Operators make these while a node starts.
const fn is_about_the_node(body: &RequestBody) -> bool {
    use RequestBody::{Explain, Members, Membership, Ping, Settings, Status};
    matches!(body, Ping | Status | Members | Membership | Explain | Settings)
}
