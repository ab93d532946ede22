//! Serves one request.

use std::sync::Arc;

use bytes::Bytes;
use raft_core::RoleKind;
use raft_server_node::{NodeHandle, ProposeError};
use raft_server_port::admin::{Administration, invalid, settings_report};
use raft_server_port::budgets::ConnectionBudget;
use raft_server_protocol::commands::{
    Command, Limits, Op, Outcome, Output, Revision, StoreRefusal,
};
use raft_server_protocol::settings::{Retention, SettingError, retention_change, store_settings};
use raft_server_protocol::wire::{Refusal, RequestBody, ResponseBody};
use raft_server_store::KvReader;
use raft_server_store::access::{Access, Grants};
use raft_transport_quic::tls::PeerIdentity;

use super::client::{ChargedResponse, Client, corrected};
use super::commands::{CommandError, Commands, Sender};
use super::config::ClientApiConfig;
use super::disk_reads::DiskReads;
use super::reads::PassedBarrier;
use super::response_size::output_bytes_max;
use super::status::status;
use super::{admission, timing};
use crate::service::{Candidate, Compaction, NoOutput, Parts, Refused, Retry};

/// Serves the requests of all connections.
#[derive(Debug)]
pub(super) struct Service {
    pub(super) admin: Arc<Administration>,
    pub(super) access: Access,
    pub(super) limits: Limits,
    node: NodeHandle,
    commands: Commands,
    reader: KvReader,
    disk_reads: DiskReads,

    services: Arc<Parts>,
}

impl Service {
    pub(super) fn new(config: &ClientApiConfig, services: Arc<Parts>) -> Self {
        let (node, reader) = (services.node.clone(), services.reader.clone());
        let saves = services.shared.backups.saves().clone();
        Self {
            admin: Arc::new(Administration::new(config.clone().into_port(), node.clone(), saves)),
            access: config.access.clone(),
            limits: config.limits,

            commands: Commands::new(Arc::clone(&services), config.retries_commands),
            node,
            disk_reads: DiskReads::new(services.threads.clone()),
            reader,

            services,
        }
    }

    pub(super) const fn services(&self) -> &Arc<Parts> {
        &self.services
    }

    pub(super) const fn disk_reads(&self) -> &DiskReads {
        &self.disk_reads
    }

    pub(super) const fn reader(&self) -> &KvReader {
        &self.reader
    }

    /// A client with these rights and this budget.
    pub(super) fn client<'a>(
        &'a self,
        identity: &'a PeerIdentity,
        grants: &'a Grants,
        budget: &'a ConnectionBudget,
    ) -> Client<'a> {
        let Self { services, limits, admin, disk_reads, .. } = self;
        Client { identity, grants, budget, services, limits, admin, disk_reads }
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
            && let Err(error) = self.services.shared.corruption.check_state().await
        {
            return (ResponseBody::Refused(admission::unavailable(&error)), None);
        }
        if !matches!(body, RequestBody::Command(_))
            && let Err(refused) = self.permit(client, body).await
        {
            return (refused, None);
        }
        let administer = || Box::pin(self.admin.respond(body, client.identity, client.budget));
        match body {
            RequestBody::Command(command) => self.command(client, command).await,
            RequestBody::Range { request, consistency } => {
                let served = client.range(request, *consistency, barrier).await;
                if matches!(served.0, ResponseBody::Range { .. }) {
                    self.services.replica.count_read();
                }
                served
            }
            RequestBody::Ping => (ResponseBody::Pong, None),
            // Futures that few requests need are boxed: every request would take their memory, and the time to
            // move it.
            RequestBody::Status => {
                let status = status(&self.node, &self.reader, self.admin.config.space.as_deref());
                (ResponseBody::Status(Box::new(Box::pin(status).await)), None)
            }
            RequestBody::Settings => {
                (Box::pin(self.settings()).await.unwrap_or_else(ResponseBody::Refused), None)
            }
            RequestBody::ChangeSettings { changes, if_version } => {
                match retention_change(changes) {
                    None => administer().await,
                    Some(Ok(kept)) if if_version.is_none() => {
                        (Box::pin(self.retain(kept)).await, None)
                    }
                    Some(Ok(_)) => (invalid(&SettingError::RetentionWithOthers), None),
                    Some(Err(error)) => (invalid(&error), None),
                }
            }
            RequestBody::Members
            | RequestBody::Membership
            | RequestBody::ChangeMembership { .. }
            | RequestBody::Transfer { .. }
            | RequestBody::Explain
            | RequestBody::Snapshot(_) => administer().await,
        }
    }

    /// Checks readiness and rights for a request that is no command.
    async fn permit(&self, client: &Client<'_>, body: &RequestBody) -> Result<(), ResponseBody> {
        if !is_about_the_node(body) {
            let replayed = self.services.readiness.until_replayed().await;
            replayed.map_err(|error| ResponseBody::Refused(admission::unavailable(&error)))?;
        }
        let user = self.services.auth.user_of_certificate(client.grants);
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
        let name = grants.certificate().unwrap_or_default();
        let candidate = Candidate::Native { grants, budget, command, output_bytes_max };
        let mut passed = match self.services.gate.pass_gate(candidate).await {
            Ok(passed) => passed,
            Err(refused) => return (Box::pin(self.refuse(command, name, refused)).await, None),
        };
        let (grants, account) =
            passed.user.as_ref().map_or((grants, None), |(it, account)| (it, Some(account)));
        let response = self.propose(command, encoded, Sender { name, account }).await;
        if let ResponseBody::Output(output) = &response
            && let Err(denied) = grants.permit_output(output)
        {
            return (invalid(&denied), None);
        }
        corrected(response, passed.room.take())
    }

    async fn propose(&self, command: &Command, encoded: Bytes, sender: Sender<'_>) -> ResponseBody {
        let proposed = self.commands.propose(command, encoded, sender).await;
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
        self.admin.without_output(&error)
    }

    /// The response to a command that has not passed the gate. `name` is that of its sender.
    async fn refuse(&self, command: &Command, name: &str, why: Refused) -> ResponseBody {
        ResponseBody::Refused(match why {
            Refused::Denied(denied) => return invalid(&denied),
            Refused::TooMuchWork(refusal) => {
                return self.refuse_for_cost(command, name, refusal).await;
            }
            Refused::Alarm(alarm) => admission::refusal_for_alarm(alarm),
            Refused::NoTurn => admission::no_turn(),
            Refused::Behind(error) => self.admin.refusal_of_read(error),
            Refused::Other(error) => admission::unavailable(&error),
        })
    }

    async fn refuse_for_cost(
        &self,
        command: &Command,
        name: &str,
        refusal: StoreRefusal,
    ) -> ResponseBody {
        if self.node.leadership().role != RoleKind::Leader {
            // The state of this node may be an old one.
            let refusal = match self.admin.other_leader() {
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
        let response = self.propose(&nothing, encoded, Sender { name, account: None }).await;
        if let ResponseBody::Output(Output {
            revision,
            outcome: Outcome::Refused(StoreRefusal::FutureRevision { .. }),
        }) = response
        {
            return refused(revision);
        }
        response
    }

    async fn settings(&self) -> Result<ResponseBody, Refusal> {
        let of_store = store_settings(&self.disk_reads.session_limits().await?).into_iter();
        let mut report = settings_report(&self.node).await;
        report.settings.extend(
            of_store.chain(self.services.shared.compaction.retention_settings()).map(Into::into),
        );
        Ok(ResponseBody::Settings(report))
    }

    async fn retain(&self, retention: Option<Retention>) -> ResponseBody {
        if let Some(reason) = self.services.shared.compaction.obstacle_to_retention().await {
            return invalid(&reason);
        }
        let proposal = Compaction::retention_proposal(retention);
        match self.services.proposer.propose_with(&proposal, Retry::Never).await {
            Ok(_) => {
                let version = self.node.status().await.raft.membership_version;
                ResponseBody::MembershipChanged { version }
            }
            Err(failure) => self.without_output(CommandError::NoOutput(failure)),
        }
    }
}

/// Whether a request needs neither the keys nor the rights. Operators make these while a node starts.
const fn is_about_the_node(body: &RequestBody) -> bool {
    use RequestBody::{Explain, Members, Membership, Ping, Settings, Status};
    matches!(body, Ping | Status | Members | Membership | Explain | Settings)
}
