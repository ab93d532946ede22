//! The disk space of the peers. Hosts state it with their beacons, because the members of an idle group send nothing.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};

use raft_core::{Membership, NodeId};
use raft_server_node::hosted::SpaceLevel;

use super::liveness::UNSTATED_BEACONS_MAX;
use crate::unpoisoned::lock;

/// What the peers that this host hears have stated.
#[derive(Debug, Default)]
pub(crate) struct PeerSpace {
    /// Each with its beacons since.
    stated: Mutex<Stated>,
    /// Spares proposals the lock.
    is_any_short: AtomicBool,
}

type Stated = BTreeMap<NodeId, (SpaceLevel, u8)>;

impl PeerSpace {
    /// The best level that the followers of some quorum have.
    pub(crate) fn of_quorum(&self, leader: NodeId, membership: &Membership) -> SpaceLevel {
        if !self.is_any_short() {
            return SpaceLevel::Ample;
        }
        let stated = lock(&self.stated);
        let has_quorum = |&level: &SpaceLevel| {
            membership.is_quorum(|voter| {
                // A witness that is low on space sheds its log, so commands do not use up its reserve.
                let level =
                    if membership.is_witness(voter) { level.max(SpaceLevel::Low) } else { level };
                voter == leader || stated.get(&voter).is_some_and(|it| it.0 <= level)
            })
        };
        // A group without any quorum has another problem.
        let levels = [SpaceLevel::Ample, SpaceLevel::Low, SpaceLevel::Exhausted];
        levels.into_iter().find(has_quorum).unwrap_or(SpaceLevel::Ample)
    }

    pub(crate) fn is_any_short(&self) -> bool {
        self.is_any_short.load(Ordering::Relaxed)
    }

    /// The voters that a leader cannot count on for commands.
    pub(crate) fn short_voters(&self, membership: &Membership) -> Vec<NodeId> {
        let enough =
            |voter| if membership.is_witness(voter) { SpaceLevel::Low } else { SpaceLevel::Ample };
        let stated = lock(&self.stated);
        stated.iter().filter(|&(&peer, it)| it.0 > enough(peer)).map(|(&peer, _)| peer).collect()
    }

    /// Whether a peer sends beacons without its space, as only release 0.1.2 does.
    pub(crate) fn is_unstated_by(&self, peer: NodeId) -> bool {
        lock(&self.stated).get(&peer).is_some_and(|it| it.1 > UNSTATED_BEACONS_MAX)
    }

    pub(super) fn on_stated(&self, peer: NodeId, level: SpaceLevel) {
        self.change(|stated| stated.insert(peer, (level, 0)));
    }

    pub(super) fn on_beacon(&self, peer: NodeId) {
        self.change(|stated| {
            let (level, beacons) = stated.entry(peer).or_insert((SpaceLevel::Ample, 0));
            *beacons = beacons.saturating_add(1);
            if *beacons > UNSTATED_BEACONS_MAX {
                *level = SpaceLevel::Ample;
            }
        });
    }

    pub(super) fn on_lost(&self, peer: NodeId) {
        self.change(|stated| stated.remove(&peer));
    }

    fn change<T>(&self, change: impl FnOnce(&mut Stated) -> T) {
        let mut stated = lock(&self.stated);
        change(&mut stated);
        let is_any_short = stated.values().any(|it| it.0 != SpaceLevel::Ample);
        self.is_any_short.store(is_any_short, Ordering::Relaxed);
    }
}
