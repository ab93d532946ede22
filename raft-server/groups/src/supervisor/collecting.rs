//! Destroys the members that have proof of their removal.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;

use futures_util::{StreamExt, stream};
use raft_core::GroupId;
use raft_server_node::{NodeHandle, Removal};
use tokio::time::sleep;

use crate::error::describe;
use crate::life;
use crate::parts::Parts;

/// The name by which log filters select this file.
const TARGET: &str = "raft_server::groups::host";

/// A proof must hold in two passes, so many election timeouts apart. Meanwhile the member responds to its callers, and a
/// member that was added again hears from its leader.
const PAUSE_ELECTION_TIMEOUTS: u32 = 5;
/// The members that are destroyed at a time. They share their syncs.
const DESTROYING_MAX: usize = 64;

/// Does nothing unless the embedder has asked for it.
pub(super) async fn collect_removed(parts: &Arc<Parts>) -> Infallible {
    if !parts.operating.collects_removed {
        return std::future::pending().await;
    }
    let mut earlier = BTreeMap::new();
    loop {
        sleep(parts.settings.election_timeout_min.saturating_mul(PAUSE_ELECTION_TIMEOUTS)).await;
        let proof_of = |it: NodeHandle| Some((it.identity().group, it.history_now().removal?));
        let proofs: BTreeMap<_, _> = parts.running().into_iter().filter_map(proof_of).collect();
        // The registry skips a member whose proof has changed.
        stream::iter(std::mem::replace(&mut earlier, proofs))
            .for_each_concurrent(DESTROYING_MAX, |(group, proof)| destroy(parts, group, proof))
            .await;
    }
}

async fn destroy(parts: &Arc<Parts>, group: GroupId, proof: Removal) {
    // Shards delete their own members: one may still have to create its child.
    if parts.unknown.shard_port().is_some_and(|shards| shards.has(group)) {
        return;
    }
    let Ok((identity, phase)) = parts.registry.begin_change(group, |it| it.is_removed_by(proof))
    else {
        return;
    };
    let destroyed = life::destroy(Arc::clone(parts), identity, phase, Some(proof));
    if let Some(Err(error)) = parts.machine.complete(destroyed).await {
        tracing::warn!(target: TARGET, %group, error = describe(&error), "a removed member was not destroyed");
    }
}
