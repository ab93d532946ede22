//! Clients that put, delete and compact, and record what is acknowledged.

use std::sync::Arc;

use bytes::Bytes;
use raft_core::Prng;
use raft_server_fixtures::checks::Written;
use raft_server_fixtures::etcd_requests::txn;
use raft_server_service::service::Services;
use raft_server_store::etcd_types::etcd::request_op::Request;
use raft_server_store::etcd_types::etcd::{
    CompactionRequest, DeleteRangeRequest, KeyValue, PutRequest,
};
use tokio::time::timeout;

use super::Run;
use crate::simulated::virtual_time::pass;

const KEYS: u64 = 8;

/// What the writes of runs differ in.
pub(super) struct Workload {
    writes_per_compaction: u64,
    /// Added to some values, so that the history is read in several parts.
    padding_bytes: usize,
}

impl Workload {
    pub(super) fn random(prng: &mut Prng) -> Self {
        Self {
            writes_per_compaction: *prng.pick(&[20, 100, 500]),
            padding_bytes: *prng.pick(&[0, 0, 3_000]),
        }
    }
}

impl Run {
    pub(super) async fn write_all(self: Arc<Self>) {
        while !self.shared.faults_ended() {
            // Writes continue while one node is away, so that it falls behind.
            let _ = timeout(self.shared.millis(100..800), self.write()).await;
            pass(self.shared.millis(1..60)).await;
        }
    }

    pub(super) async fn write(&self) {
        self.at_any_node(async |services| self.write_at(&services).await).await;
    }

    pub(super) async fn write_at(&self, services: &Services) {
        let acknowledged = match self.shared.below(10) {
            0 => self.delete(services).await,
            1 | 2 => self.put_several(services).await,
            _ => self.put(services).await,
        };
        let Some((revision, written)) = acknowledged else { return };
        self.history().acknowledged.insert(revision, written);
        if self.shared.one_in(self.workload.writes_per_compaction) {
            self.compactions.lock().unwrap().insert(revision);
            let compaction = CompactionRequest { revision, physical: false };
            let _ = services.compact(&self.caller, compaction).await;
        }
    }

    async fn put(&self, services: &Services) -> Option<(i64, Vec<Written>)> {
        let put = self.put_of(self.shared.below(KEYS));
        let revision = services.put(&self.caller, put.clone()).await.ok()?.header?.revision;
        Some((revision, vec![written(put)]))
    }

    /// Events are in the order of the operations, which is not that of the keys.
    async fn put_several(&self, services: &Services) -> Option<(i64, Vec<Written>)> {
        let first = self.shared.below(KEYS);
        let puts = [0, 5, 2].map(|step| self.put_of((first + step) % KEYS));
        let written = puts.clone().map(written).into();
        let txn = txn(puts.map(Request::RequestPut));
        Some((services.txn(&self.caller, txn).await.ok()?.header?.revision, written))
    }

    async fn delete(&self, services: &Services) -> Option<(i64, Vec<Written>)> {
        let key = key(self.shared.below(KEYS));
        let delete = DeleteRangeRequest { key, range_end: "key0".into(), prev_kv: true };
        let response = services.delete_range(&self.caller, delete).await.ok()?;
        let deleted = |kv: KeyValue| Written { key: kv.key, value: None, before: None };
        let written = response.prev_kvs.into_iter().map(deleted).collect();
        (response.deleted > 0).then_some((response.header?.revision, written))
    }

    fn put_of(&self, number: u64) -> PutRequest {
        let padding = if self.shared.one_in(16) { self.workload.padding_bytes } else { 0 };
        let value = self.shared.below(u64::MAX).to_string() + &".".repeat(padding);
        PutRequest { key: key(number), value: value.into(), ..Default::default() }
    }
}

fn written(put: PutRequest) -> Written {
    Written { key: put.key, value: Some(put.value), before: None }
}

fn key(number: u64) -> Bytes {
    format!("key/{number}").into()
}
