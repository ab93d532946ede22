//! What an operator does with managed groups and shards while the faults go on.

use std::sync::Arc;

use raft_server_groups::shards::{KeyRange, Shards};
use tokio::time::{sleep, timeout};

use super::clients::any_key;
use super::engines::KEYS;
use super::state::World;

/// Upgrades single groups and shards, and backs up all shards from any host.
pub(super) async fn operate(world: Arc<World>) {
    let time_max = world.setup.response_time_max();
    while !world.shared.faults_ended() {
        sleep(world.shared.millis(1..2_000)).await;
        let key = any_key(&world);
        if !world.shared.one_in(3) {
            if let Some(shards) = world.shards(world.any()) {
                drop(timeout(4 * time_max, back_up(&world, &shards)).await);
            }
        } else if let Some(leader) = world.leader(key).and_then(|it| world.member(it, key)) {
            let has_both = leader.machine_versions() == Some((1, 2));
            if leader.upgrade(time_max).await.is_ok() && has_both {
                world.count("upgrades");
            }
        }
    }
}

async fn back_up(world: &World, shards: &Shards) -> Option<()> {
    let ledger = world.ledger();
    let acknowledged = ledger.state().acknowledged.clone();
    let backup =
        shards.backup(&KeyRange::default(), None, world.setup.response_time_max()).await.ok()?;
    // No host can tell a shard of an earlier cluster with the same id from its own, if that has a leader.
    if world.setup.has_earlier_cluster {
        return None;
    }
    for key in 0..KEYS {
        let token =
            acknowledged.get(&key).and_then(|&it| ledger.state().tokens.get(&(key, it)).copied());
        let pieces = backup.pieces().iter().filter(|it| it.keys.contains(&[key]));
        let tokens = Vec::from_iter(pieces.map(|it| it.shard.fencing_token(it.last)));
        if tokens.len() != 1 || tokens.first() < token.as_ref() {
            let observed = format!("key {key} was written with {token:?}, and is in {backup:?}");
            world
                .shared
                .violate("a backup has each key once, with its acknowledged writes", &observed);
        }
    }
    world.count(if backup.pieces().len() > 1 {
        "backups of several shards"
    } else {
        "backups of one shard"
    });
    Some(())
}
