//! Copies the leases of the source. They have no events, so their lists are compared.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::{StreamExt, TryStreamExt, stream};
use raft_server_etcd_client::methods::{LEASE_LEASES, LEASE_TIME_TO_LIVE};
use raft_server_store::etcd_types::etcd::{Empty, LeaseGrantRequest, LeaseTimeToLiveRequest};
use raft_server_store::etcd_types::follow::step::Action;
use raft_server_store::etcd_types::follow::{State, StateRequest};
use raft_server_store::etcd_types::store;

use super::fault::Fault;
use super::sides::Sides;

/// The leases that are copied at a time.
const CALLS_MAX: usize = 128;
/// The leases that one step removes.
const FORGOTTEN_MAX: usize = 10_000;

/// The TTL of each id.
pub(super) type Leases = BTreeMap<i64, i64>;

/// The leases whose TTLs are read from the source.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Ttls {
    OfNew,
    /// An id may have been granted again.
    OfAll,
}

impl Sides {
    /// Returns the leases of the source.
    pub(super) async fn copy_leases(&self, ttls: Ttls) -> Result<Leases, Fault> {
        let (_, known) = self.state_and_leases().await?;
        let copy = async |id: i64| {
            let known = known.get(&id).copied();
            if known.is_some() && ttls == Ttls::OfNew {
                return Ok::<_, Fault>(known.map(|ttl| (id, ttl)));
            }
            let request = LeaseTimeToLiveRequest { id, keys: false };
            let ttl = self.source.call(LEASE_TIME_TO_LIVE, &request).await?.granted_ttl;
            // It is 0 for a lease that has ended meanwhile.
            if ttl > 0 && known != Some(ttl) {
                self.step(Action::Grant(LeaseGrantRequest { id, ttl })).await?;
            }
            Ok((ttl > 0).then_some((id, ttl)))
        };
        let copies = stream::iter(self.source_leases().await?).map(&copy);
        let copied: Vec<_> = copies.buffer_unordered(CALLS_MAX).try_collect().await?;
        let leases: Leases = copied.into_iter().flatten().collect();
        let ended: Vec<_> = known.keys().copied().filter(|id| !leases.contains_key(id)).collect();
        for ids in ended.chunks(FORGOTTEN_MAX) {
            self.step(Action::Forget(store::Leases { ids: ids.to_vec() })).await?;
        }
        Ok(leases)
    }

    /// Their ids.
    pub(super) async fn source_leases(&self) -> Result<BTreeSet<i64>, Fault> {
        // etcd lists what its member has applied.
        self.source.revision().await?;
        let leases = self.source.call(LEASE_LEASES, &Empty {}).await?.leases;
        Ok(leases.iter().map(|lease| lease.id).collect())
    }

    /// Of the new cluster.
    pub(super) async fn state_and_leases(&self) -> Result<(State, Leases), Fault> {
        let state = self.state_with(StateRequest { lists_leases: true }).await?;
        let leases = state.leases.iter().map(|lease| (lease.id, lease.ttl)).collect();
        Ok((state, leases))
    }
}
