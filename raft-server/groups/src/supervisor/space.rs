//! Watches the free space of the disk, once for all groups.

use std::convert::Infallible;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::join_all;
use raft_core::RoleKind;
use raft_server_node::hosted::SpaceLevel;
use raft_server_node::{NodeHandle, NodeThread, SnapshotOptions};
use raft_storage::MemSnapshotStore;
use tokio::time::{sleep, timeout};

use super::spreading::transfer;
use crate::parts::Parts;
use crate::slots::Signal;
use crate::watch::first_voter;

/// The name by which log filters select this file.
const TARGET: &str = "raft_server::groups::host";

const INTERVAL: Duration = Duration::from_millis(500);
/// The groups that wake after one sample. Leaders stay awake until they have transferred their leadership.
const WOKEN_MAX: usize = 256;

/// Samples the disks of the log and of the snapshots. When the space has become low, each group that this host
/// leads wakes once, to look for a healthier voter. So does each witness, to have its log trimmed.
pub(super) async fn watch_space(parts: &Parts) -> Infallible {
    let options = (parts.snapshot_options)(SnapshotOptions::new(MemSnapshotStore::new()));
    let (check, space) = (options.low_space_check(), &parts.log.space);
    if check.is_none() && !space.is_watched() {
        return std::future::pending().await;
    }
    let (mut was_low, mut unwoken) = (false, Vec::new());
    loop {
        if space.is_watched() {
            parts.log.request_sample();
        }
        let mut is_low = space.is_low();
        if let Some(check) = check.clone() {
            let checked = parts.machine.call(NodeThread::Read, None, move || check(was_low)).await;
            is_low |= checked.unwrap_or(was_low);
        }
        parts.scheduler.is_low_on_space.store(is_low, Ordering::Relaxed);
        if is_low && !was_low {
            tracing::warn!(
                target: TARGET,
                "the disk has less free space than the reserve: this host leaves its leaderships to others"
            );
            let groups = parts.registry.all().into_iter();
            let concerned = groups.filter(|(_, phase)| {
                phase
                    .handle()
                    .is_some_and(|it| it.leadership().role == RoleKind::Leader || it.is_witness())
            });
            unwoken = concerned.map(|(group, _)| group).collect();
        } else if was_low && !is_low {
            tracing::info!(target: TARGET, "the disk has its reserve of free space again");
            unwoken.clear();
        }
        for group in unwoken.drain(unwoken.len().saturating_sub(WOKEN_MAX)..) {
            parts.watcher.slots.signal(group, Signal::Wake);
        }
        if parts.watcher.peer_space.is_any_short() {
            relieve_leaders(parts).await;
        }
        was_low = is_low;
        sleep(INTERVAL).await;
    }
}

/// Transfers the groups that refuse commands because too few of the followers within reach have space, if another voter
/// reaches enough of them. The followers without space respond, so no election would do that.
async fn relieve_leaders(parts: &Parts) {
    let own = parts.identity.node;
    let successor = |leader: NodeHandle| {
        let membership = (leader.leadership().role == RoleKind::Leader)
            .then(|| leader.committed_membership())?;
        let refuses = parts.watcher.peer_space.of_quorum(own, &membership) != SpaceLevel::Ample;
        let may_lead =
            |it| refuses && parts.accepts_load(it) && parts.could_commit(it, &membership);
        Some((first_voter(leader.identity().group, &membership, may_lead)?, leader))
    };
    let blocked = Vec::from_iter(parts.running().into_iter().filter_map(successor).take(WOKEN_MAX));
    let transfers = join_all(blocked.iter().map(|(to, leader)| transfer(leader, *to)));
    // The next sample must not wait for a member that hangs.
    let _ = timeout(INTERVAL, transfers).await;
}
