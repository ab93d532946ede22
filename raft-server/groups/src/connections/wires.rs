//! The sending side of the transport.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, Weak};

use raft_core::ports::{
    MembershipVersions, NotSent, OutgoingSnapshot, PeerAddress, SnapshotOutcome, SnapshotTransfer,
    StorageFailure, Transport,
};
use raft_core::{GroupId, Identity, LogIndex, NodeId};
use raft_server_node::StatedRoles;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use super::notes::{Frames, Note};
use super::peers::Peers;
use super::transfers::{Need, TransferQueue};
use super::windows::Windows;
use crate::limits::HostLimits;
use crate::unpoisoned::lock;

/// The transport, and what waits for it. One task [passes that on](Self::flush): so notes share host messages, and no
/// call of the transport is made from within another one.
pub(crate) struct Wires {
    own: NodeId,
    pub(super) windows: Windows,
    pub(crate) transport: OnceLock<Arc<dyn Transport>>,
    /// Notified when there is something to pass on.
    pub(crate) due: Notify,
    state: Mutex<State>,
    /// Held while the transport begins or cancels transfers: it knows them only by their peers.
    transfer_calls: Mutex<()>,
    /// The peers that refuse this host, with their reasons.
    pub(crate) refusals: Mutex<BTreeMap<NodeId, String>>,
    /// The hosts that the transport admits.
    pub(crate) admitted: watch::Sender<BTreeSet<NodeId>>,
    /// What these hosts have last stated.
    pub(crate) peer_roles: Mutex<BTreeMap<NodeId, StatedRoles>>,
}

struct State {
    frames: Frames,
    peers: Peers,
    may_have_other_peers: bool,
    /// As the transport has them.
    addresses: Option<Vec<PeerAddress>>,
    transfers: TransferQueue<SnapshotTransfer>,
}

/// The data of a transfer, whose end lets the next one begin.
struct Queued {
    data: Box<dyn OutgoingSnapshot>,
    turn: Turn,
}

/// Also ends if a transport drops the data.
struct Turn(Weak<Wires>, NodeId);

impl Wires {
    pub(crate) fn new(own: Identity, limits: &HostLimits) -> Self {
        let state = State {
            frames: Frames::default(),
            peers: Peers::default(),
            may_have_other_peers: true,
            addresses: None,
            transfers: TransferQueue::new(limits.snapshots_sending_max),
        };
        let (transport, due, transfer_calls, refusals) = Default::default();
        let windows = Windows::new(own, limits.link_bytes_max);
        Self {
            own: own.node,
            windows,
            transport,
            due,
            state: Mutex::new(state),
            transfer_calls,
            refusals,
            admitted: watch::Sender::default(),
            peer_roles: Mutex::default(),
        }
    }

    /// It may be lost nevertheless.
    pub(crate) fn send_note(&self, to: NodeId, note: &Note) -> Result<(), NotSent> {
        self.state().frames.push(to, note)?;
        self.due.notify_one();
        Ok(())
    }

    /// Tells every peer the roles at the port for operators.
    pub(crate) fn state_roles(&self, roles: StatedRoles) {
        let peers = self.admitted.borrow().clone();
        for peer in peers {
            // The port repeats it.
            let _ = self.send_note(peer, &Note::Roles(roles));
        }
    }

    pub(super) fn on_roles(&self, from: NodeId, roles: StatedRoles) {
        lock(&self.peer_roles).insert(from, roles);
    }

    pub(crate) fn list_peers(&self, peers: Vec<PeerAddress>) {
        let mut state = self.state();
        state.peers.list(peers);
        state.may_have_other_peers = true;
        self.due.notify_one();
    }

    pub(crate) fn listed_peers(&self) -> Vec<NodeId> {
        self.state().peers.listed()
    }

    pub(crate) fn lacks_address(&self, peer: NodeId) -> bool {
        self.state().addresses.iter().flatten().any(|it| it.node == peer && it.address.is_empty())
    }

    /// How many snapshots are sent, and how many wait.
    pub(crate) fn transfer_counts(&self) -> (usize, usize) {
        self.state().transfers.counts()
    }

    /// Passes on what waits. Returns the peers, if they have changed.
    pub(crate) fn flush(self: &Arc<Self>) -> Option<Vec<NodeId>> {
        let transport = self.transport.get()?;
        let peers = self.state().take_other_peers(self.own);
        if let Some(peers) = &peers {
            // Configurations belong to groups: none that a host states lets it in.
            let version = Some(LogIndex::ZERO);
            let versions = MembershipVersions::in_force(version).with_committed(version);
            transport.set_peers_of(peers, versions.without_outsiders());
            self.admitted.send_replace(peers.iter().map(|peer| peer.node).collect());
            lock(&self.peer_roles).retain(|node, _| peers.iter().any(|peer| peer.node == *node));
        }
        self.windows.flush(&**transport);
        let frames = self.state().frames.take_due(Instant::now());
        if !self.state().frames.is_empty() {
            self.due.notify_one();
        }
        for (to, frames) in frames {
            // Beacons make up for what is lost.
            let _ = frames.into_iter().try_for_each(|it| transport.send_to_host(to, it.into()));
        }
        let _alone = lock(&self.transfer_calls);
        let begun: Vec<_> = std::iter::from_fn(|| self.state().transfers.begin_next()).collect();
        for transfer in begun {
            let turn = Turn(Arc::downgrade(self), transfer.offer.message.to);
            let data = Box::new(Queued { data: transfer.data, turn });
            transport.send_snapshot(SnapshotTransfer { data, ..transfer });
        }
        peers.map(|peers| peers.iter().map(|peer| peer.node).collect())
    }

    pub(super) fn replace_peers(&self, before: &[PeerAddress], after: &[PeerAddress]) {
        let mut state = self.state();
        if state.peers.replace(before, after) {
            state.may_have_other_peers = true;
            self.due.notify_one();
        }
    }

    pub(super) fn queue_transfer(&self, need: Need, transfer: SnapshotTransfer) {
        let (group, to) = (transfer.offer.message.group, transfer.offer.message.to);
        self.cancel_transfers(group, Some(to));
        self.state().transfers.push(group, to, need, transfer);
        self.due.notify_one();
    }

    pub(super) fn cancel_transfers(&self, group: GroupId, to: Option<NodeId>) {
        let _alone = lock(&self.transfer_calls);
        let (waiting, begun) = self.state().transfers.cancel(group, to);
        waiting.into_iter().for_each(|transfer| transfer.data.ended(SnapshotOutcome::Cancelled));
        if let Some(transport) = self.transport.get() {
            begun.into_iter().for_each(|to| transport.cancel_snapshot(to));
        }
    }

    pub(super) fn cancel_transfers_to(&self, to: NodeId) {
        let groups = self.state().transfers.groups_for(to);
        groups.into_iter().for_each(|group| self.cancel_transfers(group, Some(to)));
    }

    pub(super) fn rank_transfers(&self, need_of: impl Fn(GroupId, NodeId) -> Need) {
        let waiting = self.state().transfers.waiting();
        for (group, to) in waiting {
            let need = need_of(group, to);
            self.state().transfers.set_need(group, to, need);
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }
}

impl State {
    fn take_other_peers(&mut self, own: NodeId) -> Option<Vec<PeerAddress>> {
        let now = mem::take(&mut self.may_have_other_peers).then(|| self.peers.addresses(own))?;
        (self.addresses.replace(now.clone()).as_ref() != Some(&now)).then_some(now)
    }
}

impl OutgoingSnapshot for Queued {
    fn read_at(&mut self, offset: u64, buffer: &mut [u8]) -> Result<(), StorageFailure> {
        self.data.read_at(offset, buffer)
    }

    fn ended(self: Box<Self>, outcome: SnapshotOutcome) {
        drop(self.turn);
        self.data.ended(outcome);
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        if let Some(wires) = self.0.upgrade() {
            wires.state().transfers.on_ended(self.1);
            wires.due.notify_one();
        }
    }
}
