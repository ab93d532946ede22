//! The host behind both ports.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use futures_util::future::BoxFuture;
use raft_core::{GroupId, NodeId};
use raft_server_client::ClientConfig;
use raft_server_groups::{Decommission, GroupHost};
use raft_server_node::NodeHandle;
use raft_server_port::ServedHost;
use raft_server_protocol::wire::{HostCall, Reply};
use raft_transport_quic::tls::TlsIdentity;
use serde::Serialize;
use tokio::sync::{Mutex, watch};
use tokio::time::{Instant, sleep};

use super::roles::HostRoles;
use super::sample::Sample;
use super::stop_passes::StopPasses;
use crate::http::{Surveyed, histogram};
use crate::overview::{
    Finding, GroupOverview, HostOutcome, ListedMember, Log, NodeOverview, Observed, RecentPoints,
    unix_microseconds,
};

/// A sample takes time for each group, so all requests within this time share one.
const AGE_MAX: Duration = Duration::from_millis(500);
/// So many groups fit into a reply.
const LISTED_MAX: usize = 10_000;

/// The last sample, and until when it is served.
type Cached = (Arc<Sample>, Instant);

#[derive(Debug)]
pub(super) struct WatchedHost {
    pub(super) host: GroupHost,
    /// The client addresses of the hosts.
    pub(super) addresses: watch::Sender<BTreeMap<NodeId, String>>,
    pub(super) stop_passes: StopPasses,
    roles: Arc<HostRoles>,
    certificate: TlsIdentity,
    started: Instant,
    history: RecentPoints,
    sample: Arc<Mutex<Option<Cached>>>,
}

impl WatchedHost {
    pub(super) fn new(host: GroupHost, certificate: TlsIdentity, roles: Arc<HostRoles>) -> Self {
        let (addresses, history, sample, stop_passes) = Default::default();
        Self {
            host,
            addresses,
            stop_passes,
            roles,
            certificate,
            started: Instant::now(),
            history,
            sample,
        }
    }

    pub(super) async fn sample(&self) -> Arc<Sample> {
        let mut last = Arc::clone(&self.sample).lock_owned().await;
        if let Some((sample, _)) = last.as_ref().filter(|(_, until)| Instant::now() < *until) {
            return Arc::clone(sample);
        }
        // In a task, because clients that give up would otherwise begin one sample after another.
        let host = self.host.clone();
        let taken = tokio::spawn(async move {
            let sample = Arc::new(Sample::take(&host, last.as_ref().map(|it| &*it.0)).await);
            *last = Some((Arc::clone(&sample), Instant::now() + AGE_MAX));
            sample
        });
        match taken.await {
            Ok(sample) => sample,
            Err(_) => Arc::new(Sample::take(&self.host, None).await),
        }
    }

    /// Records the charts of the dashboard, until the task is dropped. It also bounds the time that rates cover.
    pub(super) async fn record_history(self: Arc<Self>) {
        loop {
            self.history.record(self.node_overview().await, Instant::now());
            sleep(RecentPoints::time_until_next(SystemTime::now())).await;
        }
    }

    async fn node_overview(&self) -> NodeOverview {
        let (sample, now) = (self.sample().await, SystemTime::now());
        let (status, counters) = (&sample.report.status, &sample.report.counters);
        let listed = |(node, address): (NodeId, _)| ListedMember {
            node: node.get(),
            part: "host".to_owned(),
            address,
        };
        let members: Vec<_> = self.addresses().into_iter().map(listed).collect();
        let findings = sample.report.explanation.findings.iter();
        let microseconds_left =
            unix_microseconds(self.certificate.not_after()) - unix_microseconds(now);
        let role = match (status.is_draining, status.leading) {
            (false, _) => "serving",
            (true, 0) => "drained",
            (true, _) => "draining",
        };
        let roles = self.roles.status();
        NodeOverview {
            cluster: self.certificate.identity().cluster().to_string(),
            node: sample.report.explanation.node.get(),
            release: env!("CARGO_PKG_VERSION").to_owned(),
            unix_microseconds: Some(unix_microseconds(now)),
            uptime_seconds: Some(self.started.elapsed().as_secs()),
            role: role.to_owned(),
            problem: sample.problem().or_else(|| roles.is_problem().then(|| roles.to_string())),
            // The lists of hosts have no versions, so a survey follows the longest list.
            membership_version: members.len() as u64,
            members,
            log: Log { bytes: Some(status.log_bytes), ..Log::default() },
            reads: Some(counters.reads.saturating_sub(counters.reads_failed)),
            write_times: Some(histogram(&counters.proposal_time, &counters.long_proposals)),
            sync_times: Some(histogram(&counters.persist_time, &counters.long_persists)),
            host: Some(sample.figures(self.started)),
            certificate_seconds_left: Some(microseconds_left / 1_000_000),
            certificate_expires_soon: microseconds_left < 0
                || self.certificate.expiry_warning(now).is_some(),
            findings: findings
                .map(|it| Finding { topic: "host".to_owned(), text: it.to_string() })
                .collect(),
            history: self.history.points(),
            ..NodeOverview::default()
        }
    }

    async fn serve(&self, call: HostCall) -> Reply {
        let outcome = match call {
            HostCall::Groups { order, count_max } => {
                let count_max = LISTED_MAX.min(count_max as usize);
                return document(&GroupOverview::first(
                    &self.sample().await.groups,
                    order,
                    count_max,
                ));
            }
            HostCall::MayStop => return document(&self.host.may_stop().await),
            HostCall::Drain { milliseconds } => {
                self.host.drain(Duration::from_millis(milliseconds)).await
            }
            HostCall::Resume => {
                self.host.resume();
                Ok(())
            }
            HostCall::Decommission { host, shrink_to, replacements, milliseconds } => {
                let plan = Decommission::new(host)
                    .shrink_to(shrink_to.map(|it| it as usize))
                    .replacements(replacements);
                self.host.decommission(&plan, Duration::from_millis(milliseconds)).await
            }
            _ => return Reply::Invalid("this host does not serve the call: upgrade it".to_owned()),
        };
        // The operator's next command must show the effect.
        self.sample.lock().await.iter_mut().for_each(|(_, until)| *until = Instant::now());
        let left = outcome.err();
        let remaining_groups = left.as_ref().map_or(0, |it| it.groups.len() as u64);
        document(&HostOutcome { remaining_groups, reason: left.map(|it| it.to_string()) })
    }
}

impl ServedHost for WatchedHost {
    fn member(&self, group: GroupId) -> Option<NodeHandle> {
        self.host.group(group)
    }

    fn addresses(&self) -> BTreeMap<NodeId, String> {
        self.addresses.borrow().clone()
    }

    fn peers(&self) -> watch::Receiver<BTreeSet<NodeId>> {
        self.host.peers()
    }

    fn lack_of_roles(&self) -> Option<String> {
        let roles = self.roles.status();
        roles.is_lacking().then(|| roles.to_string())
    }

    fn overview(&self) -> BoxFuture<'_, Reply> {
        Box::pin(async { document(&self.node_overview().await) })
    }

    fn call(&self, call: HostCall) -> BoxFuture<'_, Reply> {
        Box::pin(self.serve(call))
    }
}

impl Surveyed for Arc<WatchedHost> {
    async fn own_overview(&self) -> NodeOverview {
        self.node_overview().await
    }

    fn client_config(&self) -> Result<ClientConfig, Arc<dyn Observed>> {
        Ok(ClientConfig::new(self.addresses().into_values().collect(), self.certificate.clone()))
    }
}

fn document(value: &impl Serialize) -> Reply {
    serde_json::to_string(value).map_or_else(|it| Reply::Invalid(it.to_string()), Reply::Overview)
}
