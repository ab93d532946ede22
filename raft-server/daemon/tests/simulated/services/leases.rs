//! Clients that keep a lease alive for a while, and observe when its key is deleted.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use raft_core::NodeId;
use raft_server_fixtures::checks::LeaseLife;
use raft_server_protocol::commands::{KeyRange, QueryResultBody, RangeRequest};
use raft_server_store::etcd_types::etcd::{LeaseGrantRequest, LeaseRequest, PutRequest};
use tokio::time::timeout;

use super::Run;
use crate::simulated::virtual_time::pass;

const TTL: Duration = Duration::from_secs(2);
/// Without faults a lease ends at most so much later: an election timeout, 50 ms, and a write.
const DELAY_MAX: Duration = Duration::from_millis(300 + 50 + 200);
/// The time between two looks at the stores.
const INTERVAL: Duration = Duration::from_millis(20);

/// A lease with one key.
struct Lease {
    id: i64,
    key: Bytes,
    /// Of the key.
    revision: u64,
    /// When its grant was sent.
    requested: Duration,
}

impl Lease {
    fn life(&self, renewed_after: Duration, ended_before: Duration) -> LeaseLife {
        LeaseLife { id: self.id, ttl: TTL, renewed_after, ended_before, ..LeaseLife::default() }
    }
}

impl Run {
    pub(super) async fn hold_leases(self: Arc<Self>) {
        while !self.shared.faults_ended() {
            if let Ok(Some(lease)) = timeout(TTL / 2, self.grant()).await {
                let (renewed, deleted) = tokio::join!(self.renew(&lease), self.deletion(&lease));
                self.require(lease.life(renewed, deleted).check());
                self.count("expiry");
            }
            pass(self.shared.millis(10..100)).await;
        }
    }

    pub(super) async fn hold_lease_without_faults(&self) {
        let leader = self.nodes.leader();
        let Some(lease) = self.grant().await else { return };
        let granted = self.shared.elapsed();
        let life = lease.life(lease.requested, self.deletion(&lease).await);
        let delay_max = (self.nodes.leader() == leader).then_some(DELAY_MAX);
        delay_max.inspect(|_| self.count("expiry without faults"));
        self.require(LeaseLife { renewed_before: granted, delay_max, ..life }.check());
    }

    /// Each keep-alive must succeed soon: a client gives its lease up when it has no response for its time.
    pub(super) async fn renew_beside_slow_apply(&self) {
        let Some(lease) = self.grant().await else { return };
        self.nodes.agree().await;
        let Some((term, leader)) = self.nodes.leader() else { return };
        let (time, began) = (self.shared.millis(2_500..4_000), self.shared.elapsed());
        self.nodes.slow_down_apply(leader, time);
        let renew = async {
            while self.shared.elapsed() < began + time {
                let ttl = self.renew_once(self.any_node(), &lease, TTL / 2).await;
                if ttl.is_none_or(|ttl| ttl == 0) && self.nodes.leader() == Some((term, leader)) {
                    self.shared
                        .violate("a lease that is renewed in time lasts", &format!("{ttl:?}"));
                }
                pass(self.shared.millis(100..500)).await;
            }
        };
        tokio::join!(self.write(), renew);
        self.count("renewals beside a slow apply");
        self.deletion(&lease).await;
    }

    /// The leader is slow, paused or cut off, mostly just as it ends a lease. The holder renews at one node meanwhile.
    pub(super) async fn renew_at_disturbed_leader(&self) {
        let Some(lease) = self.grant().await else { return };
        pass(self.shared.millis(if self.shared.one_in(3) { 0..1_000 } else { 1_800..2_000 })).await;
        let Some((_, leader)) = self.nodes.leader() else { return };
        let node = if self.shared.one_in(3) { leader } else { self.any_node() };
        let (time, began) = (self.shared.millis(1_000..4_000), self.shared.elapsed());
        let renew = async {
            let mut renewed = lease.requested;
            while self.shared.elapsed() < began + time + TTL / 4 {
                pass(self.shared.millis(100..500)).await;
                let sent = self.shared.elapsed();
                if self.renew_once(node, &lease, TTL / 4).await.is_some_and(|ttl| ttl > 0) {
                    self.count("renewals at a disturbed leader");
                    renewed = sent;
                }
            }
            renewed
        };
        let ((), renewed, deleted) =
            tokio::join!(self.disturb(leader, time), renew, self.deletion(&lease));
        self.require(lease.life(renewed, deleted).check());
    }

    async fn disturb(&self, node: NodeId, time: Duration) {
        match self.shared.below(3) {
            0 => self.nodes.slow_down_apply(node, time),
            1 => self.nodes.pause(node, time).await,
            _ => self.cut_off(node, pass(time)).await,
        }
    }

    /// The time in the response, if one arrives.
    async fn renew_once(&self, node: NodeId, lease: &Lease, time_max: Duration) -> Option<i64> {
        let renewal = self.nodes.call(node, async |services| {
            let requests = stream::iter([Ok(LeaseRequest { id: lease.id })]);
            let mut responses = pin!(services.lease_keep_alive(self.caller.clone(), requests));
            Some(timeout(time_max, responses.next()).await.ok()??.ok()?.ttl)
        });
        renewal.await.flatten()
    }

    async fn grant(&self) -> Option<Lease> {
        let requested = self.shared.elapsed();
        let granted = self.at_any_node(async |services| {
            let request = LeaseGrantRequest { ttl: TTL.as_secs().cast_signed(), id: 0 };
            let id = services.lease_grant(&self.caller, request).await.ok()?.id;
            let key = Bytes::from(format!("lease/{id}"));
            let put = PutRequest { key: key.clone(), lease: id, ..Default::default() };
            let revision = services.put(&self.caller, put).await.ok()?.header?.revision;
            Some(Lease { id, key, revision: revision.unsigned_abs(), requested })
        });
        granted.await.flatten()
    }

    /// Returns when the last renewal that succeeded was sent.
    async fn renew(&self, lease: &Lease) -> Duration {
        let mut renewed = lease.requested;
        while !self.shared.faults_ended() && !self.shared.one_in(12) {
            // Some arrive at about the time at which the lease ends.
            let pause = if self.shared.one_in(6) { 1_950..2_100 } else { 0..700 };
            pass(self.shared.millis(pause)).await;
            // A client that gives up soon can keep its lease at another node.
            let time_max =
                self.shared.millis(if self.shared.one_in(4) { 1_000..6_000 } else { 200..600 });
            let sent = self.shared.elapsed();
            match self.renew_once(self.any_node(), lease, time_max).await {
                Some(1..) => {
                    renewed = sent;
                    self.count("renewal");
                }
                Some(_) => {
                    self.require(lease.life(renewed, self.shared.elapsed()).check());
                    self.count("late renewal");
                    break;
                }
                None => {}
            }
        }
        renewed
    }

    /// Returns when a node first shows that the key is gone.
    async fn deletion(&self, lease: &Lease) -> Duration {
        let request = RangeRequest::new(KeyRange::Key(lease.key.clone()));
        let is_gone = |node| {
            let result = self.nodes.reader(node)?.range(&request).unwrap();
            let QueryResultBody::Range(range) = result.body else { panic!("{result:?}") };
            Some(result.revision.get() >= lease.revision && range.kvs.is_empty())
        };
        while !self.nodes.ids().into_iter().any(|node| is_gone(node) == Some(true)) {
            pass(INTERVAL).await;
        }
        self.shared.elapsed()
    }
}
