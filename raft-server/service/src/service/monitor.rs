//! The counters of the services, for a page of metrics.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use bytes::Bytes;
use raft_core::NodeId;
use raft_server_node::{HostFinding, HostInsight, Problem, ProblemKind};
use raft_server_port::probes::Check;
use raft_server_protocol::settings::ReplicatedSetting;
use raft_server_store::etcd_types::etcd::AlarmType;
use raft_server_store::etcd_types::{Code, Error};
use raft_server_store::{KvReader, StoreFigures};

use super::corruption::alarm::state_problem;
use super::gate::quota::quota_problem;
use super::handle::Services;
use super::parts::SharedParts;
use super::replica::call_counts::MethodStatus;

/// Reads the counters of the services. Does not keep the store open.
#[derive(Clone, Debug)]
pub struct ServicesMonitor(Weak<SharedParts>);

/// The counters of the services of one node at one moment.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct ServicesStatus {
    /// Open watches, including those with which locks and elections wait.
    pub watches: u64,
    /// The watches that read the history, because they began in the past or their client is slow.
    pub slow_watches: u64,
    /// Open streams of watches.
    pub watch_streams: u64,
    /// Events that were passed to clients.
    pub events_sent: u64,
    /// The leases in the store.
    pub leases: u64,
    /// Leases that this node has ended as the leader, because their TTL had expired.
    pub leases_expired: u64,
    /// The members that the corruption check has named. 0 stands for voters of which no majority agrees.
    pub differing_members: Vec<u64>,
    /// Whether this member is one of them, or 0 is.
    pub state_differs: bool,
    /// Peers whose last digest differs from that of this node, whichever is right.
    pub divergent_peers: u64,
    /// The requests to the port for etcd's API, for each code of gRPC in the order of their numbers.
    pub requests: Vec<(Code, u64)>,
    /// The calls of each method of that port.
    pub methods: Vec<MethodStatus>,
    /// Slow requests at both ports, if they are [reported](super::ServiceOptions::reporter).
    pub slow_requests: u64,
    /// Ranges and transactions without writes that were served, at both ports.
    pub reads: u64,
    /// Read barriers for clients of etcd that took half a second or longer. Many reads may share one.
    pub slow_barriers: u64,
    /// Such barriers that failed, whatever they took.
    pub failed_barriers: u64,
    /// Requests for `/health` that succeeded, at any port.
    pub health_successes: u64,
    /// Those that failed.
    pub health_failures: u64,
    /// Calls of `MemberPromote` at this node that succeeded.
    pub promotions: u64,
    /// Those of an administrator that failed.
    pub failed_promotions: u64,
    /// Logins whose user or password was refused.
    pub failed_logins: u64,
    /// Whether the store frees the space of all compacted versions, as for a defragmentation.
    pub is_sweeping_fully: bool,
    /// The size and the revisions of the store.
    pub store: StoreFigures,
    /// The size at which the store refuses writes: the quota, or else what its disk permits.
    pub store_bytes_max: u64,
    /// The settings of automatic compaction.
    pub retention: Vec<ReplicatedSetting>,
}

impl Services {
    /// A reader of the counters.
    #[must_use]
    pub fn monitor(&self) -> ServicesMonitor {
        ServicesMonitor(Arc::downgrade(&self.parts.shared))
    }
}

impl HostInsight for ServicesMonitor {
    fn explain(&self, findings: &mut Vec<HostFinding>) {
        let Some(parts) = self.0.upgrade() else { return };
        let wrong = self.state_problem().map(|text| Problem::new(ProblemKind::WrongState, text));
        let alarm = self.quota_problem().or_else(|| migration_problem(&parts.replica.reader));
        let alarm = alarm.map(|text| Problem::new(ProblemKind::Alarm, text));
        let damage =
            parts.replica.reader.damage().map(|text| Problem::new(ProblemKind::Damaged, text));
        findings.extend(wrong.into_iter().chain(damage).chain(alarm).map(HostFinding::Problem));
    }
}

impl ServicesMonitor {
    /// Runs a check of a probe.
    pub async fn check(&self, check: Check) -> Result<(), String> {
        let parts = self.0.upgrade().ok_or_else(|| Error::STOPPED.to_string())?;
        parts.health.counted_check(check).await
    }

    /// What the [console](crate::native_port::Console::overview) of another member reports, through the connection
    /// between the two nodes. The caller limits the time: a release that does not know this call never replies.
    ///
    /// # Errors
    /// Why there is none, as a text.
    pub async fn overview_of(&self, member: NodeId) -> Result<Bytes, String> {
        let parts = self.0.upgrade().ok_or_else(|| Error::STOPPED.to_string())?;
        parts.peers.overview_of(member).await
    }

    /// Waits until the store has the client URLs of this member. The caller limits the time.
    pub async fn until_published(&self) {
        let Some(parts) = self.0.upgrade() else { return };
        let own = parts.replica.config.node;
        let has_urls = || parts.members.record_of(own).is_some_and(|it| !it.client_urls.is_empty());
        parts.replica.until_in_tables(has_urls).await;
    }

    /// Why the corruption check keeps clients from this member, if it does.
    #[must_use]
    pub fn state_problem(&self) -> Option<String> {
        let parts = self.0.upgrade()?;
        let replica = &parts.replica;
        let checking = || "the corruption check at the start has not ended".to_owned();
        let found = state_problem(&replica.reader, replica.config.node);
        found.or_else(|| parts.readiness.is_checking_at_start().then(checking))
    }

    /// Why the cluster refuses writes, while the alarm `NOSPACE` is raised.
    #[must_use]
    pub fn quota_problem(&self) -> Option<String> {
        quota_problem(&self.0.upgrade()?.replica.reader)
    }

    /// The current values, which are read one after the other. `None` once the services have ended.
    #[must_use]
    pub fn status(&self) -> Option<ServicesStatus> {
        let parts = self.0.upgrade()?;
        let replica = &parts.replica;
        let (counters, read) = (&replica.counters, |it: &AtomicU64| it.load(Ordering::Relaxed));
        let (watches, current) = (counters.watches.used(), parts.dispatcher.current_watches());
        let store = replica.reader.figures();
        Some(ServicesStatus {
            store,
            store_bytes_max: parts.quota.size_bytes_max(store.size_bytes),
            retention: parts.compaction.retention_settings().into(),
            watches: watches as u64,
            slow_watches: watches.saturating_sub(current) as u64,
            watch_streams: counters.watch_streams.used() as u64,
            reads: read(&counters.reads),
            slow_barriers: read(&counters.slow_barriers),
            failed_barriers: read(&counters.failed_barriers),
            health_successes: read(&counters.health_successes),
            health_failures: read(&counters.health_failures),
            promotions: read(&counters.promotions),
            failed_promotions: read(&counters.failed_promotions),
            failed_logins: parts.auth.access_log.failed_logins(),
            is_sweeping_fully: replica.reader.is_sweeping_fully(),
            events_sent: read(&counters.events_sent),
            leases: replica.reader.tables(|tables| tables.leases.len()) as u64,
            differing_members: replica.reader.tables(|tables| tables.differing().collect()),
            state_differs: state_problem(&replica.reader, replica.config.node).is_some(),
            divergent_peers: replica.node.divergences().borrow().len() as u64,
            leases_expired: read(&counters.leases_expired),
            requests: (0..).map(Code::from).zip(counters.requests.iter().map(read)).collect(),
            methods: counters.methods.get().into_iter().flatten().map(|it| it.status()).collect(),
            slow_requests: replica.reporter().map_or(0, |it| it.slow_requests()),
        })
    }
}

/// Why either side of a live migration refuses writes.
fn migration_problem(reader: &KvReader) -> Option<String> {
    const FENCED: &str = "the alarm CORRUPT refuses writes until `etcdctl alarm disarm`; keep it if `raft-server import \
                          --finish` has moved this cluster";
    reader.tables(|tables| {
        if tables.has_alarm(AlarmType::Corrupt) {
            Some(FENCED.to_owned())
        } else {
            tables.following.is_some().then(|| Error::following().text().to_owned())
        }
    })
}
