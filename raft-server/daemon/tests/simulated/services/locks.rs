//! Contenders that call `Lock` or `Campaign` again at other nodes, and give their calls up in any order.
//!
//! No lease expires during a run, so a key that is not withdrawn stays. It may do so in two cases, in which its lease
//! is revoked: a member that served one of the calls has crashed; or the lock may have been free when the key was
//! written a second time, so that the member had to take it for the key of a holder.

use std::collections::BTreeMap;
use std::sync::{Arc, MutexGuard};
use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use raft_core::NodeId;
use raft_server_protocol::commands::{KeyRange, KeyValue, QueryResultBody, RangeRequest};
use raft_server_protocol::wire::LeaseId;
use raft_server_service::service::Services;
use raft_server_store::KvReader;
use raft_server_store::etcd_types::Error;
use raft_server_store::etcd_types::etcd::{
    CampaignRequest, LeaderKey, LeaseGrantRequest, LeaseRequest, LockRequest, ResignRequest,
    UnlockRequest,
};
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::Run;
use crate::simulated::virtual_time::pass;

const PREFIX: &str = "lock/";
/// One holder has this lock during the whole run.
const HELD: &str = "lock/held";
/// This one passes from one contender to the next.
const PASSED: &str = "lock/passed";
/// Without faults, keys are withdrawn in this time.
const WITHDRAWAL_MAX: Duration = Duration::from_secs(10);
/// After this time a call other than for a lock goes to another node.
const CALL_TIME_MAX: Duration = Duration::from_millis(500);
const PAUSE: Duration = Duration::from_millis(100);

/// What the contenders of a run know.
#[derive(Default)]
pub(super) struct Locks {
    /// The key of the holder of each lock, until it begins to release it.
    holders: BTreeMap<&'static str, Bytes>,
    /// The contenders whose calls have all ended, and that hold nothing, by their keys.
    ended: BTreeMap<Bytes, Contender>,
}

#[derive(Clone, Debug)]
struct Contender {
    name: &'static str,
    lease: i64,
    method: Method,
    /// The nodes that it calls, and how often they had crashed before.
    nodes: Vec<(NodeId, u64)>,
}

#[derive(Clone, Copy, Debug)]
enum Method {
    Lock,
    Campaign,
}

impl Run {
    /// Acquires [`HELD`], and starts the contenders.
    pub(super) async fn begin_contention(self: &Arc<Self>, tasks: &mut JoinSet<()>) {
        let holder = loop {
            if let Some(holder) = self.contender(HELD).await {
                break holder;
            }
            pass(PAUSE).await;
        };
        while self
            .at_any_node(async |it| self.acquire(&it, &holder).await.ok())
            .await
            .flatten()
            .is_none()
        {
            pass(PAUSE).await;
        }
        self.locks().holders.insert(HELD, holder.key());
        for name in [HELD, HELD, PASSED, PASSED, PASSED] {
            tasks.spawn(Arc::clone(self).contend_during_faults(name));
        }
    }

    async fn contend_during_faults(self: Arc<Self>, name: &'static str) {
        while !self.shared.faults_ended() {
            self.contend(name).await;
            self.revoke_excused().await;
            pass(self.shared.millis(10..200)).await;
        }
    }

    /// After the faults: only the key of the holder of [`HELD`] remains.
    pub(super) async fn require_withdrawals(&self) {
        self.contend(HELD).await;
        let (holder, began) = (self.locks().holders[HELD].clone(), self.shared.elapsed());
        loop {
            let keys = self.contender_keys();
            if keys.iter().map(|kv| &kv.key).eq([&holder]) {
                return;
            }
            if self.shared.elapsed() > began + WITHDRAWAL_MAX {
                let ended = &self.locks().ended;
                let left: Vec<_> = keys.iter().map(|kv| (kv, ended.get(&kv.key))).collect();
                return self.shared.violate("only holders keep their keys", &format!("{left:?}"));
            }
            self.revoke_excused().await;
            pass(PAUSE).await;
        }
    }

    /// Makes up to three calls with one lease. If one succeeds, it gives the others up, and holds the lock for a while.
    async fn contend(&self, name: &'static str) {
        let Some(contender) = self.contender(name).await else { return };
        let mut attempts = FuturesUnordered::new();
        for (node, _) in &contender.nodes {
            attempts.push(self.attempt(*node, &contender));
        }
        let mut acquired = None;
        while acquired.is_none()
            && let Some(ended) = attempts.next().await
        {
            acquired = ended;
        }
        drop(attempts);
        if let Some(own) = acquired {
            self.count(&format!("holder by {:?}", contender.method));
            if let Some(other) = self.locks().holders.insert(name, own.key.clone()) {
                self.shared.violate("a lock has one holder", &format!("{other:?} and {own:?}"));
            }
            pass(self.shared.millis(10..600)).await;
            if name == PASSED {
                self.locks().holders.remove(name);
            }
            while !self.release(contender.method, &own).await {
                pass(PAUSE).await;
            }
        }
        self.locks().ended.insert(contender.key(), contender);
    }

    async fn contender(&self, name: &'static str) -> Option<Contender> {
        let request = LeaseGrantRequest { ttl: 3_600, id: 0 };
        let grant = self.at_any_node(async |it| it.lease_grant(&self.caller, request).await.ok());
        let lease = timeout(CALL_TIME_MAX, grant).await.ok()???.id;
        let method = if self.shared.one_in(2) { Method::Lock } else { Method::Campaign };
        let nodes = (0..=self.shared.below(3)).map(|_| self.any_node());
        let nodes = nodes.map(|node| (node, self.nodes.crashes(node))).collect();
        Some(Contender { name, lease, method, nodes })
    }

    async fn attempt(&self, node: NodeId, contender: &Contender) -> Option<LeaderKey> {
        pass(self.shared.millis(0..300)).await;
        // Some are given up while they write their key.
        let time_max = self.shared.millis(if self.shared.one_in(4) { 0..20 } else { 100..1_000 });
        let call = async |it: Services| timeout(time_max, self.acquire(&it, contender)).await;
        let acquired = self.nodes.call(node, call).await?.ok().and_then(Result::ok);
        let (keys, key) = (self.contender_keys(), contender.key());
        if acquired.is_none()
            && !self.shared.faults_ended()
            && let Some(kv) = keys.iter().find(|kv| kv.key == key)
        {
            let call = if kv.version > 1 { "retry of " } else { "" };
            self.count(&format!("abandoned {call}{:?}", contender.method));
        }
        acquired
    }

    async fn acquire(
        &self,
        services: &Services,
        contender: &Contender,
    ) -> Result<LeaderKey, Error> {
        let (name, lease) = (Bytes::from(contender.name), contender.lease);
        Ok(match contender.method {
            Method::Lock => {
                let key = services.lock(&self.caller, LockRequest { name, lease }).await?.key;
                LeaderKey { key, ..Default::default() }
            }
            Method::Campaign => {
                let request = CampaignRequest { name, lease, value: "candidate".into() };
                services.campaign(&self.caller, request).await?.leader.unwrap()
            }
        })
    }

    /// Returns whether it has succeeded.
    async fn release(&self, method: Method, own: &LeaderKey) -> bool {
        let release = self.at_any_node(async |it| match method {
            Method::Lock => it.unlock(&self.caller, UnlockRequest { key: own.key.clone() }).await,
            Method::Campaign => {
                it.resign(&self.caller, ResignRequest { leader: Some(own.clone()) }).await
            }
        });
        matches!(timeout(CALL_TIME_MAX, release).await, Ok(Some(Ok(_))))
    }

    /// Revokes the leases of the keys that may stay.
    async fn revoke_excused(&self) {
        for kv in self.contender_keys() {
            let Some(contender) = self.locks().ended.get(&kv.key).cloned() else { continue };
            let has_crashed = |(node, before): &(NodeId, u64)| self.nodes.crashes(*node) > *before;
            let excuse = if contender.nodes.iter().any(has_crashed) {
                "key of a contender at a crashed member"
            } else if contender.name == PASSED && kv.version > 1 {
                "key that may be that of a holder"
            } else {
                continue;
            };
            self.count(excuse);
            let request = LeaseRequest { id: contender.lease };
            let revoke = self.at_any_node(async |it| it.lease_revoke(&self.caller, request).await);
            let _ = timeout(CALL_TIME_MAX, revoke).await;
        }
    }

    /// In the store with the highest revision.
    fn contender_keys(&self) -> Vec<KeyValue> {
        let readers = self.nodes.ids().into_iter().filter_map(|node| self.nodes.reader(node));
        let Some(reader) = readers.max_by_key(KvReader::revision) else { return Vec::new() };
        let result = reader.range(&RangeRequest::new(KeyRange::Prefix(PREFIX.into()))).unwrap();
        let QueryResultBody::Range(range) = result.body else { panic!("{result:?}") };
        range.kvs
    }

    fn locks(&self) -> MutexGuard<'_, Locks> {
        self.locks.lock().unwrap()
    }
}

impl Contender {
    fn key(&self) -> Bytes {
        LeaseId(self.lease).contender_key(self.name.as_bytes())
    }
}
