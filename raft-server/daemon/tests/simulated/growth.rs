//! The work of a request must not grow with the product of two of its sizes.
//!
//! Each case runs with two sizes, and with ten times both. The whole cluster runs on one thread, so the bytes that it
//! allocates measure its work and bound its memory. A sum of the sizes takes ten times as many, a product a hundred.

use std::time::Duration;

use futures_util::StreamExt;
use futures_util::future::try_join_all;
use futures_util::stream::{self, BoxStream, FuturesUnordered};
use raft_core::NodeId;
use raft_server_fixtures::tls::CLUSTER;
use raft_server_service::service::{Caller, Services};
use raft_server_store::access::{Access, Role};
use raft_server_store::etcd_types::Error;
use raft_server_store::etcd_types::etcd::{
    CompactionRequest, DeleteRangeRequest, LeaseGrantRequest, LeaseRequest, LockRequest,
    PutRequest, RangeRequest, RequestOp, TxnRequest, UnlockRequest, WatchCreateRequest,
    WatchRequest, WatchResponse, request_op, watch_request,
};
use raft_transport_quic::tls::PeerIdentity;
use tokio::time::timeout;

use super::coordination::with_cluster;
use super::nodes::client_ip;
use super::virtual_time::pass;

/// How many times the bytes may grow.
const GROWTH_MAX: u64 = 25;
/// Runs differ by less than this for other reasons.
const NOISE_BYTES: u64 = 100 << 10;

/// The client of a case.
struct Case {
    services: Services,
    /// It has the rights to some keys.
    caller: Caller,
    administrator: Caller,
    /// 1 or 10.
    scale: usize,
    /// Otherwise the case only prepares its request.
    is_requested: bool,
}

fn assert_no_product(case: impl AsyncFn(Case)) {
    let allocated = |scale, is_requested| {
        let run = || {
            with_cluster(0, async |cluster, _| {
                let services = cluster.nodes.call(NodeId(1), async |it| it).await.unwrap();
                let mut role = Role::default();
                (role.clients, role.read) = (vec![Role::EVERYONE.into()], vec![String::new()]);
                role.write = vec!["k".into(), "quiet".into()];
                let client = PeerIdentity::Client { cluster: CLUSTER, name: "test".into() };
                let caller =
                    Caller::new(Access::of_roles(vec![role]).grants(&client), client_ip(1), true);
                let administrator =
                    Caller::new(Access::default().grants(&client), client_ip(1), true);
                case(Case { services, caller, administrator, scale, is_requested }).await;
            });
        };
        allocation_counter::measure(run).bytes_total
    };
    let [small, large] = [1, 10].map(|it| allocated(it, true).saturating_sub(allocated(it, false)));
    assert!(large < GROWTH_MAX * small.max(NOISE_BYTES), "{small} bytes, then {large}");
}

impl Case {
    /// Writes hundreds of keys.
    async fn write(&self, hundreds: usize, lease: i64) {
        for first in 0..hundreds {
            let put = |number| {
                let put = PutRequest {
                    key: format!("k{first}/{number}").into(),
                    lease,
                    ..Default::default()
                };
                RequestOp { request: Some(request_op::Request::RequestPut(put)) }
            };
            let txn = TxnRequest { success: (0..100).map(put).collect(), ..Default::default() };
            self.services.txn(&self.caller, txn).await.unwrap();
        }
    }

    async fn put(&self, key: &'static str, lease: i64) {
        let put = PutRequest { key: key.into(), lease, ..Default::default() };
        self.services.put(&self.caller, put).await.unwrap();
    }

    /// Grants the leases from 1 on.
    async fn grant(&self, leases: usize) {
        let grant =
            |id| self.services.lease_grant(&self.caller, LeaseGrantRequest { ttl: 600, id });
        try_join_all((1..).take(leases).map(grant)).await.unwrap();
    }

    /// How many of so many requests are made.
    fn requests(&self, count: usize) -> usize {
        if self.is_requested { count * self.scale } else { 0 }
    }

    fn watch(
        &self,
        watches: Vec<WatchCreateRequest>,
    ) -> BoxStream<'static, Result<WatchResponse, Error>> {
        let request =
            |it| Ok(WatchRequest { request: Some(watch_request::Request::CreateRequest(it)) });
        self.services.watch(self.caller.clone(), stream::iter(watches).map(request)).boxed()
    }
}

/// The client reads nothing, so no event is due to it. Each watch has a range of its own.
#[test]
fn deletion_costs_its_keys_plus_its_watches() {
    assert_no_product(async |case| {
        let watches = 100 * case.scale;
        case.write(3 * case.scale, 0).await;
        let create = |number| {
            let range_end = format!("l{number}").into();
            WatchCreateRequest { key: "k".into(), range_end, ..Default::default() }
        };
        let mut responses = case.watch((0..watches).map(create).collect());
        assert_eq!(responses.by_ref().take(watches).count().await, watches);
        if case.is_requested {
            let all = DeleteRangeRequest { key: "k".into(), range_end: "l".into(), prev_kv: false };
            case.services.delete_range(&case.caller, all).await.unwrap();
        }
        pass(Duration::from_millis(100)).await;
    });
}

#[test]
fn catching_up_costs_the_watches_plus_the_history() {
    assert_no_product(async |case| {
        let watches = 20 * case.scale;
        case.write(5 * case.scale, 0).await;
        case.put("quiet", 0).await;
        let create =
            WatchCreateRequest { key: "quiet".into(), start_revision: 1, ..Default::default() };
        if case.is_requested {
            let responses = case.watch(vec![create; watches]).take(2 * watches);
            let events = responses.fold(0, async |sum, it| sum + it.unwrap().events.len());
            assert_eq!(events.await, watches);
        }
    });
}

#[test]
fn puts_with_a_lease_cost_nothing_for_its_other_keys() {
    assert_no_product(async |case| {
        let grant = LeaseGrantRequest { ttl: 600, id: 7 };
        case.services.lease_grant(&case.caller, grant).await.unwrap();
        case.write(5 * case.scale, 7).await;
        for _ in (0..10 * case.scale).filter(|_| case.is_requested) {
            case.put("quiet", 7).await;
        }
    });
}

#[test]
fn puts_cost_nothing_for_the_watches_of_other_keys_and_for_slow_clients() {
    assert_no_product(async |case| {
        let create = |key: String| WatchCreateRequest { key: key.into(), ..Default::default() };
        let mut streams = Vec::new();
        for number in 0..20 * case.scale {
            let mut responses =
                case.watch(vec![create(format!("k{number}")), create("k0/0".into())]);
            assert_eq!(responses.by_ref().take(2).count().await, 2);
            streams.push(responses);
        }
        // The clients have events, and do not read them.
        case.write(1, 0).await;
        for _ in 0..case.requests(10) {
            case.put("quiet", 0).await;
        }
    });
}

#[test]
fn pages_and_compactions_cost_nothing_for_other_keys_and_their_history() {
    assert_no_product(async |case| {
        case.write(3 * case.scale, 0).await;
        case.write(3 * case.scale, 0).await;
        for revision in (2..).take(case.requests(5)) {
            let (key, range_end) = ("k".into(), "l".into());
            let page = RangeRequest { key, range_end, limit: 5, ..Default::default() };
            assert_eq!(case.services.range(&case.caller, page).await.unwrap().0.kvs.len(), 5);
            let compaction = CompactionRequest { revision, physical: false };
            case.services.compact(&case.administrator, compaction).await.unwrap();
        }
    });
}

#[test]
fn renewals_and_revocations_cost_nothing_for_other_leases_and_their_keys() {
    assert_no_product(async |case| {
        case.grant(50 * case.scale).await;
        case.write(3 * case.scale, 1).await;
        for id in (2..).take(case.requests(5)) {
            let renewals = stream::iter([1, id].map(|id| Ok(LeaseRequest { id })));
            let renewed = case.services.lease_keep_alive(case.caller.clone(), renewals).take(2);
            assert!(renewed.all(async |it| it.unwrap().ttl > 0).await);
            case.services.lease_revoke(&case.caller, LeaseRequest { id }).await.unwrap();
        }
    });
}

/// Each waiter that wakes reads all contenders.
#[test]
fn release_of_a_lock_wakes_one_waiter() {
    assert_no_product(async |case| {
        let (waiters, Case { services, caller, .. }) = (10 * case.scale, &case);
        case.grant(waiters).await;
        let lock = |lease| services.lock(caller, LockRequest { name: "k".into(), lease });
        let mut locks: FuturesUnordered<_> = (1..).take(waiters).map(lock).collect();
        let key = locks.next().await.unwrap().unwrap().key;
        let mut acquired = async || timeout(Duration::from_millis(200), locks.next()).await.is_ok();
        assert!(!acquired().await);
        if case.is_requested {
            services.unlock(caller, UnlockRequest { key }).await.unwrap();
            assert!(acquired().await);
        }
        assert!(!acquired().await);
    });
}
