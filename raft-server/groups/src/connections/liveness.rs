//! Which hosts support leaderships. Those of release 0.1.2 do not, and a host can return to that release.

use std::collections::BTreeMap;
use std::sync::Mutex;

use raft_core::NodeId;

use crate::unpoisoned::lock;

/// A host states its support before each beacon. The two notes can be in different host messages, which may be lost.
pub(super) const UNSTATED_BEACONS_MAX: u8 = 3;

/// Whether this host and its peers keep the liveness of groups.
#[derive(Debug)]
pub(crate) struct Liveness {
    pub(super) is_enabled: bool,
    /// The peers that have stated it, and their beacons since.
    stated: Mutex<BTreeMap<NodeId, u8>>,
}

impl Liveness {
    pub(crate) fn new(is_enabled: bool) -> Self {
        Self { is_enabled, stated: Mutex::default() }
    }

    pub(crate) fn is_shared_with(&self, peers: &[NodeId]) -> bool {
        let stated = lock(&self.stated);
        self.is_enabled && peers.iter().all(|peer| stated.contains_key(peer))
    }

    pub(super) fn on_stated(&self, peer: NodeId) {
        lock(&self.stated).insert(peer, 0);
    }

    /// It may return with another release.
    pub(super) fn on_lost(&self, peer: NodeId) {
        lock(&self.stated).remove(&peer);
    }

    pub(super) fn on_beacon(&self, peer: NodeId) {
        let mut stated = lock(&self.stated);
        match stated.get_mut(&peer) {
            Some(beacons) if *beacons < UNSTATED_BEACONS_MAX => *beacons += 1,
            Some(_) | None => drop(stated.remove(&peer)),
        }
    }
}
