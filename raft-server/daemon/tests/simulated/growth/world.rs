//! The cluster in which the cases run, and the requests that several of them need.

use std::cell::RefCell;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{LocalBoxFuture, try_join_all};
use raft_core::NodeId;
use raft_server_client::{Client, Retry};
use raft_server_fixtures::etcd_requests::txn;
use raft_server_fixtures::tls::CLUSTER;
use raft_server_service::service::{Caller, Services};
use raft_server_store::access::{Access, Role};
use raft_server_store::etcd_types::etcd::request_op::Request;
use raft_server_store::etcd_types::etcd::{
    LeaseGrantRequest, PutRequest, RangeRequest, TxnRequest,
};
use raft_testkit::node_swarm::{Conditions, Shared};
use raft_transport_quic::tls::PeerIdentity;
use tokio::time::timeout;

use super::keys::put;
use super::meter::{Comparison, Cost, Growth, Meter};
use super::watches::{Stream, key};
use crate::simulated::cluster::{Cluster, defaults};
use crate::simulated::nodes::client_ip;
use crate::simulated::virtual_time::pass;

/// The lease of all keys with the prefix `k`.
pub(super) const LARGE_LEASE: i64 = 1;
/// The key with many versions, which all slow clients watch.
pub(super) const BUSY_KEY: &str = "other/busy";
/// Within this time all nodes have applied a command and passed on its events.
const SETTLING: Duration = Duration::from_millis(120);

/// Three nodes, and the clients of one that is a follower at first.
pub(super) struct World<'a> {
    /// 1 or 10.
    pub(super) scale: usize,
    pub(super) node: NodeId,
    pub(super) services: Services,
    /// It may write the prefixes `k` and `other`, so its rights are checked.
    pub(super) caller: Caller,
    pub(super) administrator: Caller,
    pub(super) cluster: Cluster,
    meter: &'a Meter,
    costs: RefCell<Vec<(&'static str, Growth, Cost)>>,
}

/// Runs cases at both sizes.
pub(super) fn compare(cases: impl AsyncFn(&World<'_>)) -> Vec<Comparison> {
    let [small, large] = [1, 10].map(|scale| {
        let (meter, stores) = (Meter::default(), tempfile::tempdir().unwrap());
        let mut costs = Vec::new();
        meter.run(async {
            let shared = Arc::new(Shared::new(0));
            let cluster = Cluster::start(&shared, &stores, Conditions::GOOD, true, defaults).await;
            let world = World::new(scale, &meter, cluster).await;
            timeout(Duration::from_secs(600), cases(&world)).await.expect("the cases end");
            assert_eq!(shared.violation(), None);
            costs = world.costs.take();
        });
        costs
    });
    assert_eq!(small.len(), large.len());
    let pair = |((name, growth, small), (_, _, large))| Comparison { name, growth, small, large };
    small.into_iter().zip(large).map(pair).collect()
}

impl<'a> World<'a> {
    async fn new(scale: usize, meter: &'a Meter, cluster: Cluster) -> Self {
        // The first call waits for a leader and upgrades the store.
        cluster.client_with(9, &[NodeId(1)], Retry::WhenSafe).leases().await.unwrap();
        let readers = cluster.nodes.ids().into_iter().filter_map(|it| cluster.nodes.reader(it));
        readers.for_each(|it| it.ignore_counted_index());
        let node = cluster.follower();
        let services = cluster.at(node).await;
        let mut role = Role::default();
        (role.clients, role.read) = (vec![Role::EVERYONE.into()], vec![String::new()]);
        role.write = vec!["k".into(), "other".into()];
        let identity = PeerIdentity::Client { cluster: CLUSTER, name: "test".into() };
        let [caller, administrator] = [Access::of_roles(vec![role]), Access::without_roles("test")]
            .map(|access| Caller::new(access.grants(&identity), client_ip(1), true));
        let costs = RefCell::default();
        Self { scale, node, services, caller, administrator, cluster, meter, costs }
    }

    /// Adds what every case has around it. Returns the slow clients, which have events and do not read them.
    pub(super) async fn populate(&self) -> Vec<Stream> {
        self.grant(LARGE_LEASE.., 50 * self.scale, 3_600).await;
        self.write("k", 3 * self.scale, 0).await;
        self.write("k", 3 * self.scale, LARGE_LEASE).await;
        let write = |_| self.services.put(&self.caller, put(BUSY_KEY));
        try_join_all((0..30 * self.scale).map(write)).await.unwrap();
        let mut streams = Vec::new();
        for number in 0..20 * self.scale {
            let own = (0..5).map(|watch| key(&format!("other/idle/{number}/{watch}")));
            streams.push(self.watch(own.chain([key(BUSY_KEY)])).await);
        }
        self.put(put(BUSY_KEY)).await;
        streams
    }

    /// Measures a case that cannot be repeated.
    pub(super) async fn once(
        &self,
        growth: Growth,
        name: &'static str,
        case: impl Future<Output = ()>,
    ) {
        let cost = self.cost_of(Box::pin(case)).await;
        self.costs.borrow_mut().push((name, growth, cost));
    }

    /// Measures the rounds 0 to 2 of a case. The least counts: a round may meet a timer, or a vector that doubles.
    pub(super) async fn repeat(&self, growth: Growth, name: &'static str, case: impl AsyncFn(i64)) {
        let mut least = [u64::MAX; 4];
        for round in 0..3 {
            let cost = self.cost_of(Box::pin(case(round))).await;
            least = std::array::from_fn(|place| least[place].min(cost[place]));
        }
        self.costs.borrow_mut().push((name, growth, least));
    }

    async fn cost_of(&self, case: LocalBoxFuture<'_, ()>) -> Cost {
        pass(SETTLING).await;
        self.meter.read().await;
        case.await;
        pass(SETTLING).await;
        self.meter.read().await
    }

    /// Writes hundreds of keys, `PREFIX0/0` to `PREFIX0/99` in the first revision.
    pub(super) async fn write(&self, prefix: &str, hundreds: usize, lease: i64) {
        for first in 0..hundreds {
            let put = |number| PutRequest { lease, ..put(&format!("{prefix}{first}/{number}")) };
            self.txn(txn((0..100).map(put).map(Request::RequestPut))).await;
        }
    }

    /// Returns its revision.
    pub(super) async fn put(&self, put: PutRequest) -> i64 {
        self.services.put(&self.caller, put).await.unwrap().header.unwrap().revision
    }

    /// Its comparisons must hold.
    pub(super) async fn txn(&self, txn: TxnRequest) {
        assert!(self.services.txn(&self.caller, txn).await.unwrap().succeeded);
    }

    /// Reads all parts, and returns the number of their keys.
    pub(super) async fn range(&self, request: RangeRequest) -> usize {
        let (first, rest) = self.services.range(&self.caller, request).await.unwrap();
        let mut keys = first.kvs.len();
        if let Some(mut rest) = rest {
            while let Some(part) = rest.next().await.unwrap() {
                keys += part.len();
            }
        }
        keys
    }

    pub(super) async fn grant(&self, ids: std::ops::RangeFrom<i64>, leases: usize, ttl: i64) {
        let grant = |id| self.services.lease_grant(&self.caller, LeaseGrantRequest { ttl, id });
        try_join_all(ids.take(leases).map(grant)).await.unwrap();
    }

    /// A client of the native protocol.
    pub(super) fn client(&self, number: u8, retry: Retry) -> Client {
        self.cluster.client_with(number, &[self.node], retry)
    }
}
