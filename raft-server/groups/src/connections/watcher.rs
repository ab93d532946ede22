//! Carries out what the watch of a host decides.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use raft_core::{GroupId, NodeId};

use super::notes::Note;
use super::transfers::Need;
use super::wires::Wires;
use crate::observation::{EventSender, HostEvent};
use crate::slots::{Signal, Slots};
use crate::unpoisoned::lock;
use crate::watch::{Action, Watch};

/// The name by which log filters select this file.
const TARGET: &str = "raft_server::groups::watcher";

/// The watch, with what its actions reach.
pub(crate) struct Watcher {
    pub(crate) watch: Mutex<Watch>,
    pub(crate) wires: Arc<Wires>,
    pub(crate) slots: Arc<Slots>,
    pub(crate) events: Arc<EventSender>,
    /// The followers that have yet to wake for an election, those first that this host is the first voter of.
    pub(crate) unled: Mutex<BTreeSet<(Reverse<bool>, GroupId)>>,
    /// Set when a peer is connected or lost.
    pub(crate) has_other_connections: AtomicBool,
}

impl Watcher {
    pub(crate) fn with<T>(&self, call: impl FnOnce(&mut Watch) -> T) -> T {
        let (result, actions) = {
            let mut watch = lock(&self.watch);
            (call(&mut watch), watch.take_actions())
        };
        actions.into_iter().for_each(|action| self.act(action));
        result
    }

    /// Wakes at most so many followers for an election. Many need not: the request of another member has woken them.
    pub(crate) fn wake_unled(&self, count: usize) {
        let next = std::iter::from_fn(|| lock(&self.unled).pop_first());
        let unled = next.filter(|&(_, group)| lock(&self.watch).unled(group).is_some());
        unled.take(count).for_each(|(_, group)| self.slots.signal(group, Signal::Elect));
        if !lock(&self.unled).is_empty() {
            self.wires.due.notify_one();
        }
    }

    /// How much a group needs its snapshot at this member.
    pub(super) fn need_of(&self, group: GroupId, to: NodeId) -> Need {
        let Some(slot) = self.slots.get(group) else { return Need::Learner };
        let membership = slot.state().membership.clone();
        let Some(membership) = membership.filter(|it| it.is_voter(to)) else {
            return Need::Learner;
        };
        let (own, watch) = (slot.identity.node, lock(&self.watch));
        let has_quorum =
            membership.is_quorum(|voter| voter == own || voter != to && watch.is_connected(voter));
        if has_quorum { Need::Voter } else { Need::Quorum }
    }

    /// Cancels the transfers to lost peers, and ranks the others again if connections have changed. A peer whose disk has stalled would keep its place for ever.
    pub(crate) fn review_transfers(&self) {
        let peers: Vec<_> = lock(&self.watch).peers().collect();
        let lost = peers.into_iter().filter(|(_, leading)| leading.is_none());
        lost.for_each(|(peer, _)| self.wires.cancel_transfers_to(peer));
        if self.has_other_connections.swap(false, Ordering::Relaxed) {
            self.wires.rank_transfers(|group, to| self.need_of(group, to));
        }
    }

    fn act(&self, action: Action) {
        match action {
            Action::Send(to, note) => drop(self.wires.send_note(to, &Note::Watch(note))),
            Action::Offer(group, leader, point) => match self.slots.get(group) {
                Some(slot) => {
                    slot.state().offer = Some((leader, point));
                    slot.signal(Signal::Offer);
                }
                None => self.with(|watch| watch.refuse(group, leader)),
            },
            Action::Wake(group) => self.slots.signal(group, Signal::Wake),
            Action::Elect(group) => {
                let is_first = lock(&self.watch).unled(group);
                lock(&self.unled).extend(is_first.map(|is_first| (Reverse(is_first), group)));
                self.wires.due.notify_one();
            }
            Action::Connected(peer) => {
                tracing::info!(target: TARGET, %peer, "a host is connected");
                lock(&self.wires.refusals).remove(&peer);
                self.has_other_connections.store(true, Ordering::Relaxed);
                self.events.send(HostEvent::PeerConnected(peer));
                // Their elections may have a quorum now.
                self.slots.awake_with(peer).iter().for_each(|slot| slot.ring());
            }
            Action::Lost(peer) => {
                tracing::warn!(target: TARGET, %peer, "a host is lost");
                self.has_other_connections.store(true, Ordering::Relaxed);
                self.events.send(HostEvent::PeerLost(peer));
            }
        }
    }
}
