//! Contenders that call again at other nodes while a lock is held, and give their calls up in any order.

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use raft_server_service::service::Services;
use raft_server_store::etcd_types::etcd::{LeaseGrantRequest, LockRequest, UnlockRequest};
use tokio::time::timeout;

use super::Run;
use crate::simulated::virtual_time::pass;

/// Without faults a free lock is acquired in this time.
const ACQUISITION_MAX: Duration = Duration::from_secs(3);

impl Run {
    pub(super) async fn abandon_locks(&self) {
        let leader = self.nodes.leader();
        let (Some(holder), Some(quitter), Some(next)) =
            (self.long_lease().await, self.long_lease().await, self.long_lease().await)
        else {
            return;
        };
        let Some(key) = self.lock(holder, ACQUISITION_MAX).await else { return };
        let attempt = async |_| {
            pass(self.shared.millis(0..300)).await;
            self.lock(quitter, self.shared.millis(200..600)).await
        };
        if join_all((0..3).map(attempt)).await.iter().any(Option::is_some) {
            self.shared.violate("a lock has one holder", &format!("{holder} and {quitter}"));
        }
        pass(Duration::from_millis(300)).await;
        let unlock =
            async |services: Services| services.unlock(&self.caller, UnlockRequest { key }).await;
        let is_free = self.at_any_node(unlock).await.is_some_and(|it| it.is_ok());
        let is_acquired = self.lock(next, ACQUISITION_MAX).await.is_some();
        if is_free && self.nodes.leader() == leader {
            self.count("lock after an abandoned retry");
            if !is_acquired {
                self.shared.violate("failed calls hold no lock", &format!("lease {quitter} does"));
            }
        }
    }

    async fn long_lease(&self) -> Option<i64> {
        let request = LeaseGrantRequest { ttl: 600, id: 0 };
        let grant = self.at_any_node(async |it| it.lease_grant(&self.caller, request).await.ok());
        Some(grant.await??.id)
    }

    /// The key, if the lock is acquired in time.
    async fn lock(&self, lease: i64, time_max: Duration) -> Option<Bytes> {
        let request = LockRequest { name: "lock".into(), lease };
        let lock =
            self.at_any_node(async |it| timeout(time_max, it.lock(&self.caller, request)).await);
        Some(lock.await?.ok()?.ok()?.key)
    }
}
