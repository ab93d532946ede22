//! A machine of an earlier cluster, which the hosts of a run still list. It has all keys too, and ever higher epochs.

use std::convert::Infallible;
use std::sync::Arc;

use raft_core::{GroupId, Membership, NodeId};
use raft_server_groups::shards::{KeyRange, MemoryEngine, Shards};
use raft_server_node::BoxError;
use tokio::time::sleep;

use super::engines::{KEYS, Lists};
use super::hosts::{FIRST, Hosts};
use super::requests::TIME_MAX;

/// Runs until the run ends. It has no faults, so any error is a violation.
pub(super) async fn run(hosts: Arc<Hosts>, node: NodeId) {
    let machine = Arc::clone(hosts.machines.get(node));
    machine.start().await;
    hosts.ledger.count("machines of earlier clusters");
    machine.spawn(Box::pin(async move {
        let Err(error) = reshape(&hosts, node).await;
        hosts.world.violate("a machine of an earlier cluster keeps its shards", &error.to_string());
    }));
}

/// The leader of a shard that splits or merges tells other hosts about it.
async fn reshape(hosts: &Hosts, node: NodeId) -> Result<Infallible, BoxError> {
    let (host, world) = (hosts.builder(node).start().await?, &hosts.world);
    let shards = Shards::open(&host, MemoryEngine::<Lists>::new(&host)).await?;
    shards.create(FIRST, KeyRange::default(), Membership::of_voters([node])).await?;
    let mut child = GroupId(1);
    loop {
        sleep(world.millis(0..2_000)).await;
        let key = [1 + u8::try_from(world.below(u64::from(KEYS) - 1))?];
        let holder = |key| shards.find(&[key]).ok_or_else(|| format!("it has lost key {key}"));
        let (before, at) = (holder(key[0] - 1)?.group, holder(key[0])?.group);
        child = GroupId(child.get() + 1);
        // An operation that is late or aborted does no harm.
        drop(if before == at {
            shards.split(at, &key, Some(child), TIME_MAX).await
        } else {
            shards.merge(before, &key, TIME_MAX).await
        });
    }
}
