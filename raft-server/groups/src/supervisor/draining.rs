//! Moves the leaderships away from a host that drains or shuts down.
//!
//! Its members have the health `Leaving`, so they decline transfers, and a member that wins an election gives way by itself.

use std::convert::Infallible;
use std::future::pending;

use futures_util::{StreamExt, stream};
use raft_core::{NodeId, RoleKind};
use raft_server_node::NodeHandle;
use tokio::time::sleep;

use super::spreading::transfer;
use crate::parts::Parts;
use crate::watch::first_voter;

/// The groups that hand over their leadership at a time.
const HANDOVERS_MAX: usize = 128;
/// A pass wakes the leaders, and a transfer that fails holds up writes. So the pause between two passes doubles, up to so
/// many election timeouts.
const PAUSE_ELECTION_TIMEOUTS_MAX: u32 = 32;

/// Hands over the leaderships for as long as the host is draining.
pub(super) async fn keep_drained(parts: &Parts) -> Infallible {
    loop {
        tokio::select! {
            biased;
            () = parts.operating.drain_changed.notified() => {}
            never = run_passes(parts) => match never {},
        }
    }
}

async fn run_passes(parts: &Parts) -> Infallible {
    let mut pause = 1;
    while parts.is_draining() {
        hand_over(parts, parts.running()).await;
        sleep(parts.settings.election_timeout_min.saturating_mul(pause)).await;
        pause = (pause * 2).min(PAUSE_ELECTION_TIMEOUTS_MAX);
    }
    pending().await
}

/// One pass over these members.
pub(super) async fn hand_over(parts: &Parts, members: Vec<NodeHandle>) {
    stream::iter(members).for_each_concurrent(HANDOVERS_MAX, |it| hand_over_one(parts, it)).await;
}

async fn hand_over_one(parts: &Parts, member: NodeHandle) {
    if member.leadership().role == RoleKind::Leader {
        // The only voter would wake for nothing.
        if member.committed_membership().members().into_iter().eq([parts.identity.node]) {
            return;
        }
        if let Some(to) = successor(parts, &member) {
            transfer(&member, to).await;
        }
    }
    // The caller sees which groups the host still leads.
    let _ = member.transfer_to_healthiest().await;
}

/// The preferred leader among the hosts that accept leaderships. The cores of all groups would choose the lowest id.
fn successor(parts: &Parts, member: &NodeHandle) -> Option<NodeId> {
    let accepting: Vec<_> = parts.watcher.with(|watch| {
        let peers = watch.peers().filter(|(_, leading)| leading.is_some_and(|it| it < u64::MAX));
        peers.map(|(peer, _)| peer).collect()
    });
    let membership = member.committed_membership();
    first_voter(member.identity().group, &membership, |it| {
        accepting.contains(&it) && parts.could_win(it, &membership)
    })
}
