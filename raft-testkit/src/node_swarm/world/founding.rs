//! The beginning of a run: an earlier cluster on some of its machines, and then the cluster that the rules are about.

use std::sync::Arc;
use std::time::Duration;

use raft_core::{Membership, NodeId};
use raft_server_node::NodeHandle;
use tokio::time::sleep;

use super::clients::{any_key, append_at_leader};
use super::engines::KEYS;
use super::ledger::Ledger;
use super::programs::Program;
use super::setup::LARGE_BYTES;
use super::state::{FOR_GOOD, World};

/// Returns when each key of the cluster has a write.
pub(super) async fn begin(world: &Arc<World>) {
    let (setup, shared) = (&world.setup, &world.shared);
    shared.end_faults();
    if setup.has_narrow_links {
        world.machines.network.narrow(LARGE_BYTES as u64);
    }
    world.keep_down(setup.reserve(), FOR_GOOD);
    // A review publishes what its node knows, which would hide an outdated report from the other rules.
    let checks_reviews = !setup.is_mild && shared.one_in(2);
    for node in world.machines.ids() {
        let world = Arc::clone(world);
        if checks_reviews {
            world.machines.get(node).check_skipped_reviews();
        }
        if setup.has_leases {
            let percent = shared.random(|prng| *prng.pick(&[98, 100, 102]));
            world.machines.get(node).change_clock(Duration::ZERO, percent);
        }
        tokio::spawn(async move {
            let program = Program { world: Arc::clone(&world), node };
            world.machines.keep_running(node, || Box::pin(program.clone().run())).await;
        });
    }
    if setup.has_earlier_cluster {
        run_earlier_cluster(world).await;
    }
    found(world, 1).await;
    for _ in 0..if setup.is_mild { 0 } else { shared.below(3) } {
        split_at(world, any_key(world)).await;
    }
    write_each_key(world).await;
    shared.begin_faults();
}

/// It has the same ids and keys, later terms and, as shards, higher epochs.
async fn run_earlier_cluster(world: &World) {
    let first = 1 + world.shared.below(world.setup.spares + 1);
    found(world, first).await;
    for _ in 0..4 {
        if let Some(leader) = split_at(world, any_key(world)).await {
            drop(leader.transfer_leadership_within(None, world.setup.response_time_max()).await);
        }
    }
    let shelved =
        |node| (node, (world.machines.disk(node), world.installation(node, |it| it.clone())));
    let shelf = (first..first + world.setup.voters).map(NodeId).map(shelved).collect();
    let state = &mut *world.state();
    let later = state.ledger.later.get_or_init(|| Ledger::new(&world.shared, &world.setup).into());
    (state.shelf, state.ledger) = (shelf, Arc::clone(later));
    state.idle_sessions.clear();
}

/// Splits the shard of a key, if it is in one. Returns the leader that its group had.
async fn split_at(world: &World, key: u8) -> Option<NodeHandle> {
    let leader = world.member(world.leader(key)?, key)?;
    if let Some(shards) = world.shards(leader.identity().node) {
        let time_max = world.setup.response_time_max();
        drop(shards.split(leader.identity().group, &[key], None, time_max).await);
    }
    Some(leader)
}

/// Empties all disks, and creates a cluster on the machines from `first` on.
async fn found(world: &World, first: u64) {
    let voters = (first..first + world.setup.voters).map(NodeId);
    let witnesses = voters.clone().filter(|&node| world.setup.is_witness(node));
    let founders = witnesses.fold(Membership::of_voters(voters.clone()), Membership::with_witness);
    world.machines.ids().into_iter().for_each(|node| world.wipe(node));
    if let Some(last) = voters.clone().next_back().filter(|_| world.setup.has_late_founder) {
        world.keep_down(last, 4 * world.setup.election_timeout());
    }
    voters.for_each(|node| world.installation(node, |it| it.founds = Some(founders.clone())));
    write_each_key(world).await;
}

async fn write_each_key(world: &World) {
    for key in 0..KEYS {
        while append_at_leader(world, key).await.is_none() {
            sleep(Duration::from_millis(50)).await;
        }
    }
}
