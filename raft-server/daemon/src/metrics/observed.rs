//! The key-value store on the pages of its node.

use bytes::Bytes;
use futures_util::future::BoxFuture;
use raft_core::NodeId;
use raft_server_node::metrics::Page;
use raft_server_operations::overview::{MachineFigures, Observed, Services, Store, WriteMetrics};
use raft_server_service::service::{Check, ServicesMonitor, ServicesStatus};
use raft_server_store::StoreFigures;
use raft_server_store::etcd_types::{ETCD_CLUSTER_VERSION, ETCD_VERSION};

use super::{calls, services};

#[derive(Debug)]
pub(crate) struct ObservedStore(pub(crate) ServicesMonitor);

impl Observed for ObservedStore {
    fn check(&self, check: Check) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(self.0.check(check))
    }

    fn metrics(&self) -> WriteMetrics {
        let status = self.0.status();
        Box::new(move |page| status.iter().try_for_each(|status| write(page, status)))
    }

    fn figures(&self) -> MachineFigures {
        let Some(status) = self.0.status() else { return MachineFigures::default() };
        let ServicesStatus { reads, leases, watches, slow_watches, store, .. } = status;
        let StoreFigures { size_bytes, used_bytes, keys, revision, compact_revision, .. } = store;
        let (revision, compact_revision) = (revision.get(), compact_revision.get());
        MachineFigures {
            problem: None,
            reads: Some(reads),
            store: Some(Store { size_bytes, used_bytes, keys, revision, compact_revision }),
            services: Some(Services { leases, watches, slow_watches }),
            settings: status.retention,
        }
    }

    fn overview_of(&self, member: NodeId) -> BoxFuture<'_, Result<Bytes, String>> {
        Box::pin(self.0.overview_of(member))
    }

    fn until_published(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.0.until_published())
    }
}

/// Writes the metrics of the store and of etcd's API.
pub fn write(page: &mut Page<'_, '_>, status: &ServicesStatus) -> std::fmt::Result {
    let help = "Always 1. The label is the release of etcd whose API this node serves";
    page.gauges("etcd_server_version", help, "server_version", [(ETCD_VERSION, 1)].into_iter())?;
    let help = "Always 1. The label is the same release without its last number";
    let version = ETCD_CLUSTER_VERSION.strip_suffix(".0").unwrap_or(ETCD_CLUSTER_VERSION);
    page.gauges("etcd_cluster_version", help, "cluster_version", [(version, 1)].into_iter())?;
    services::write(page, status)?;
    calls::write(page, &status.methods)
}
