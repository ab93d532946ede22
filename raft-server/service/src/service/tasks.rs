//! The tasks of the services.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::FutureExt;
use raft_core::NodeId;
use raft_server_node::NodeHandle;
use raft_server_port::budgets::Budget;
use raft_server_store::etcd_types::Error;
use raft_server_store::etcd_types::store::call::Call;
use raft_server_store::etcd_types::store::reply::Reply;
use raft_server_store::{KvReader, Version4};
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use super::floor;
use super::handle::Services;
use super::leases::renewals::Renewals;
use super::leases::timer::Question;
use super::options::ServicesConfig;
use super::parts::{Parts, SharedParts};
use super::proposer::batches::ProposalBatches;
use super::replica::Replica;

/// Calls of peers that are served at a time. Further ones are refused.
const PEER_CALLS_MAX: usize = 512;

/// The running tasks. They keep the node and its store open, and end when this is dropped or the node stops.
#[derive(Debug)]
pub(crate) struct ServiceTasks(JoinSet<()>);

impl ServiceTasks {
    /// Ends the tasks and waits for that.
    pub(crate) async fn stop(&mut self) {
        self.0.shutdown().await;
    }

    fn spawn(&mut self, node: &NodeHandle, task: impl Future<Output = ()> + Send + 'static) {
        let node = node.clone();
        self.0.spawn(raft_inline_tasks::inline(async move {
            tokio::select! {
                biased;
                _ = node.stopped() => {}
                () = task => {}
            }
        }));
    }
}

impl Services {
    pub(crate) fn start(
        config: ServicesConfig,
        node: NodeHandle,
        reader: KvReader,
    ) -> (Self, ServiceTasks) {
        let (renewals, requested) = Renewals::new();
        let shared =
            Arc::new(SharedParts::new(Replica::new(config, node.clone(), reader), renewals));
        let (services, mut tasks) = Self::with_barriers(Parts::for_runtime_of_node(&shared));
        let (replica, corruption) = (Arc::clone(&shared.replica), Arc::clone(&shared.corruption));
        let until_checked = |patience| async move {
            floor::until_committed(&replica).await;
            corruption.until_checked(patience).await;
        };
        tasks.spawn(&node, services.clone().serve_peers(node.service_messages()));
        tasks.spawn(&node, Arc::clone(&shared.dispatcher).dispatch_events().map(drop));
        tasks.spawn(&node, Arc::clone(&shared.dispatcher).drop_unused_history());
        tasks.spawn(&node, Arc::clone(&shared.readiness).follow_replay(until_checked));
        tasks.spawn(&node, Arc::clone(&shared.readiness).follow_contact());
        tasks.spawn(&node, Arc::clone(&shared.versions).follow_versions());
        tasks.spawn(&node, Arc::clone(&shared.versions).permit_store_format());
        tasks.spawn(&node, Arc::clone(&shared.proposer).announce_memory());
        tasks.spawn(&node, Arc::clone(&shared.corruption).request_checks());
        tasks.spawn(&node, Arc::clone(&shared.corruption).judge_digests());
        tasks.spawn(&node, Arc::clone(&shared.corruption).follow_own_alarm());
        tasks.spawn(&node, Arc::clone(&shared.health).record_alarms());
        tasks.spawn(&node, Arc::clone(&shared.timer).expire_leases());
        tasks.spawn(&node, Arc::clone(&shared.compaction).compact_automatically());
        tasks.spawn(&node, Arc::clone(&shared.quota).follow_size());
        for requested in requested {
            tasks.spawn(&node, Arc::clone(&shared.timer).forward_renewals(requested));
        }
        tasks.spawn(&node, Arc::clone(&shared.members).publish_member());
        tasks.spawn(&node, Arc::clone(&shared.members).promote_members());
        (services, tasks)
    }

    /// The same services for calls in another runtime. They wait for the node together there, so that its threads
    /// wake those of the node once for many calls, and are woken once.
    pub(crate) fn for_runtime(&self, runtime: &Handle) -> (Self, ServiceTasks) {
        let ((batches, queued), _entered) = (ProposalBatches::new(), runtime.enter());
        let (services, mut tasks) =
            Self::with_barriers(Parts::for_other_runtime(&self.parts.shared, batches));
        let node = self.parts.node.clone();
        let propose =
            async move { queued.serve(|commands| node.propose_entries(commands, None)).await };
        tasks.spawn(&self.parts.node, propose);
        (services, tasks)
    }

    fn with_barriers(parts: Parts) -> (Self, ServiceTasks) {
        let mut tasks = ServiceTasks(JoinSet::new());
        tasks.spawn(&parts.node, Arc::clone(&parts.freshness).serve_barriers());
        (Self { parts: Arc::new(parts) }, tasks)
    }

    async fn serve_peers(self, mut messages: mpsc::Receiver<(NodeId, Bytes)>) {
        let (places, mut served): (Arc<Budget>, _) = (Budget::new(PEER_CALLS_MAX), JoinSet::new());
        while let Some((from, payload)) = messages.recv().await {
            while served.try_join_next().is_some() {}
            let Some((id, call)) = self.parts.peers.on_message(from, payload) else { continue };
            let is_member = self.parts.node.membership().borrow().membership.contains(from);
            let (services, place) = (self.clone(), places.take(1));
            served.spawn(async move {
                let reply = match (call, &place) {
                    (Call::Version(_), _) => Ok(Reply::Version(Version4::VERSION.into())),
                    (_, None) => Err(Error::TOO_MANY_REQUESTS),
                    (call, Some(_)) if is_member => services.serve_as_leader(call).await,
                    (_, Some(_)) => Err(Error::NO_LEADER),
                };
                services.parts.peers.reply(from, id, reply);
            });
        }
    }

    /// Serves a call of another member.
    async fn serve_as_leader(&self, call: Call) -> Result<Reply, Error> {
        let shared = &*self.parts.shared;
        let (timer, proposer, peers) = (&shared.timer, &shared.proposer, &shared.peers);
        match call {
            Call::Version(_) => Ok(Reply::Version(Version4::VERSION.into())),
            Call::Renew(leases) => {
                timer.answer(Question::Renew, &leases.ids).await.map(Reply::Times)
            }
            Call::TimeLeft(leases) => {
                timer.answer(Question::TimeLeft, &leases.ids).await.map(Reply::Times)
            }
            Call::Propose(command) => proposer.propose_as_leader(command).await.map(Reply::Output),
            Call::Overview(_) => Ok(Reply::Output(peers.own_overview().await)),
            Call::EntryTimes(entries) => Ok(Reply::EntryTimes(peers.own_entry_times(&entries))),
        }
    }
}
