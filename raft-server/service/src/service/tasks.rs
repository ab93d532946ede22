//! The tasks of the services.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::FutureExt;
use raft_core::NodeId;
use raft_server_node::NodeHandle;
use raft_server_store::etcd_types::Error;
use raft_server_store::etcd_types::store::call::Call;
use raft_server_store::etcd_types::store::reply::Reply;
use raft_server_store::{KvReader, Version4};
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use super::budgets::Budget;
use super::lease_time::renewals::Renewals;
use super::options::ServicesConfig;
use super::proposal_batches::ProposalBatches;
use super::state::Services;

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

/// Fails the reads also if the task of the barriers ends before its first poll: they have no timers of their own.
struct BarriersOwner(Services);

impl Drop for BarriersOwner {
    fn drop(&mut self) {
        self.0.1.barriers.stop();
    }
}

impl Services {
    pub(crate) fn start(
        config: ServicesConfig,
        node: NodeHandle,
        reader: KvReader,
    ) -> (Self, ServiceTasks) {
        let (renewals, requested) = Renewals::new();
        let services = Self::new(config, node.clone(), reader, renewals);
        let mut tasks = services.serve_barriers();
        tasks.spawn(&node, services.clone().serve_peers(node.service_messages()));
        tasks.spawn(&node, services.clone().dispatch_events().map(drop));
        tasks.spawn(&node, services.clone().drop_unused_history());
        tasks.spawn(&node, services.clone().follow_replay());
        tasks.spawn(&node, services.clone().follow_contact());
        tasks.spawn(&node, services.clone().follow_versions());
        tasks.spawn(&node, services.clone().request_checks());
        tasks.spawn(&node, services.clone().judge_digests());
        tasks.spawn(&node, services.clone().follow_own_alarm());
        tasks.spawn(&node, services.clone().record_alarms());
        tasks.spawn(&node, services.clone().expire_leases());
        tasks.spawn(&node, services.clone().compact_automatically());
        tasks.spawn(&node, services.clone().follow_size());
        for requested in requested {
            tasks.spawn(&node, services.clone().forward_renewals(requested));
        }
        tasks.spawn(&node, services.clone().publish_member());
        tasks.spawn(&node, services.clone().promote_members());
        (services, tasks)
    }

    /// The same services for calls in another runtime. They wait for the node together there, so that its threads
    /// wake those of the node once for many calls, and are woken once.
    pub(crate) fn for_runtime(&self, runtime: &Handle) -> (Self, ServiceTasks) {
        let ((proposals, queued), _entered) = (ProposalBatches::new(), runtime.enter());
        let services = Self::with_batches(Arc::clone(&self.0), Some(proposals));
        let (mut tasks, node) = (services.serve_barriers(), self.0.node.clone());
        let propose =
            async move { queued.serve(|commands| node.propose_entries(commands, None)).await };
        tasks.spawn(&self.0.node, propose);
        (services, tasks)
    }

    fn serve_barriers(&self) -> ServiceTasks {
        let (mut tasks, services, node) =
            (ServiceTasks(JoinSet::new()), self.clone(), self.0.node.clone());
        let owner = BarriersOwner(services);
        let pass_barriers = async move {
            let BarriersOwner(services) = &{ owner };
            services.1.barriers.serve(|| services.counted_barrier()).await;
        };
        tasks.spawn(&node, pass_barriers);
        tasks
    }

    async fn serve_peers(self, mut messages: mpsc::Receiver<(NodeId, Bytes)>) {
        let (places, mut served): (Arc<Budget>, _) = (Budget::new(PEER_CALLS_MAX), JoinSet::new());
        while let Some((from, payload)) = messages.recv().await {
            while served.try_join_next().is_some() {}
            let Some((id, call)) = self.0.peers.on_message(from, payload) else { continue };
            let is_member = self.0.node.membership().borrow().membership.contains(from);
            let (services, place) = (self.clone(), places.take(1));
            served.spawn(async move {
                let reply = match (call, &place) {
                    (Call::Version(_), _) => Ok(Reply::Version(Version4::VERSION.into())),
                    (_, None) => Err(Error::TOO_MANY_REQUESTS),
                    (call, Some(_)) if is_member => services.serve_as_leader(call).await,
                    (_, Some(_)) => Err(Error::NO_LEADER),
                };
                services.0.peers.reply(from, id, reply);
            });
        }
    }

    /// Serves a call of a member, which may be this one.
    pub(super) async fn serve_as_leader(&self, call: Call) -> Result<Reply, Error> {
        match call {
            Call::Version(_) => Ok(Reply::Version(Version4::VERSION.into())),
            Call::Renew(leases) => self.renew_as_leader(&leases.ids).await.map(Reply::Times),
            Call::TimeLeft(leases) => self.time_left_as_leader(&leases.ids).await.map(Reply::Times),
            Call::Propose(command) => self.propose_as_leader(command).await.map(Reply::Output),
            Call::Overview(_) => Ok(Reply::Output(self.own_overview().await)),
            Call::EntryTimes(entries) => Ok(Reply::EntryTimes(self.own_entry_times(&entries))),
        }
    }
}
