//! Spreads the leaders over the hosts.

use std::collections::BTreeMap;
use std::sync::Arc;

use raft_core::{GroupId, NodeId, RoleKind};
use raft_server_node::NodeHandle;
use tokio::sync::Semaphore;

use crate::parts::Parts;
use crate::watch::first_voter;

/// A peer gets leaderships once it has been connected for so many election timeouts.
const STABLE_ELECTION_TIMEOUTS: u32 = 5;
/// The groups that one tick examines, and the transfers at a time.
const EXAMINED_MAX: usize = 256;
const TRANSFERS_MAX: usize = 32;

/// A host that leads more groups than a peer gives it those in which that peer is the first voter. So a group moves at
/// most once, and one that an operator has moved stays while the numbers are about equal.
pub(super) struct Spreading {
    stable_ticks: u32,
    /// For how many ticks each peer has been connected.
    connected: BTreeMap<NodeId, u32>,
    /// The last group that was examined.
    cursor: Option<GroupId>,
    transfers: Arc<Semaphore>,
}

impl Spreading {
    pub(super) fn new(election_timeout_ticks: u32) -> Self {
        Self {
            stable_ticks: election_timeout_ticks.saturating_mul(STABLE_ELECTION_TIMEOUTS),
            connected: BTreeMap::new(),
            cursor: None,
            transfers: Arc::new(Semaphore::new(TRANSFERS_MAX)),
        }
    }

    pub(super) fn on_tick(&mut self, parts: &Parts, leading: u64) {
        let mut wanted = self.wanted(parts, leading);
        if wanted.is_empty() {
            return;
        }
        let groups = parts.registry.after(self.cursor, EXAMINED_MAX);
        let is_last_part = groups.len() < EXAMINED_MAX;
        for (group, phase) in groups {
            let handle = phase.handle().filter(|it| it.leadership().role == RoleKind::Leader);
            if let Some(handle) = handle
                && let Some(to) = self.successor(parts, group)
                && let Some(count) = wanted.get_mut(&to).filter(|count| **count > 0)
            {
                let Ok(place) = Arc::clone(&self.transfers).try_acquire_owned() else { return };
                *count -= 1;
                let handle = handle.clone();
                parts.machine.spawn(async move {
                    transfer(&handle, to).await;
                    drop(place);
                });
            }
            self.cursor = Some(group);
        }
        if is_last_part {
            self.cursor = None;
        }
    }

    /// How many leaderships each peer lacks.
    fn wanted(&mut self, parts: &Parts, leading: u64) -> BTreeMap<NodeId, u64> {
        let peers: BTreeMap<_, _> = parts.watcher.with(|watch| {
            watch.peers().filter_map(|(peer, leading)| Some((peer, leading?))).collect()
        });
        let longer = |peer| self.connected.get(&peer).map_or(0, |ticks| ticks.saturating_add(1));
        self.connected = peers.keys().map(|&peer| (peer, longer(peer))).collect();
        let tolerance = 1 + leading / 16;
        let stable =
            peers.into_iter().filter(|(peer, _)| self.connected[peer] >= self.stable_ticks);
        let lacks = stable.map(|(peer, theirs)| (peer, leading.saturating_sub(theirs)));
        lacks.filter(|&(_, lack)| lack > tolerance).map(|(peer, lack)| (peer, lack / 2)).collect()
    }

    /// The core itself gives way to a higher priority. A move may have taken the leadership from the first voter.
    fn successor(&self, parts: &Parts, group: GroupId) -> Option<NodeId> {
        if parts.unknown.shard_port().is_some_and(|it| it.destination(group).is_some()) {
            return None;
        }
        let own = parts.identity.node;
        let membership = &parts.watcher.slots.get(group)?.state().membership.clone()?;
        let may_lead = |it| self.connected.contains_key(&it) && parts.could_commit(it, membership);
        let first = first_voter(group, membership, |it| it == own || may_lead(it))?;
        (membership.priority(first) == membership.priority(own)).then_some(first)
    }
}

/// A transfer to a follower that lags would hold up the proposals of the group.
pub(super) async fn transfer(handle: &NodeHandle, to: NodeId) {
    let status = handle.status().await.raft;
    let keeps_up =
        |it: &raft_core::ProgressStatus| it.is_caught_up || it.match_index == status.last_log.index;
    if status.progress.get(&to).is_some_and(keeps_up) {
        // The next pass tries again.
        let _ = handle.transfer_leadership(Some(to)).await;
    }
}
