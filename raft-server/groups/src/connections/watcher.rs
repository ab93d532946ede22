//! Carries out what the watch of a host decides.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use raft_core::ports::Dialler;
use raft_core::{GroupId, Identity, Membership, NodeId};

use super::liveness::Liveness;
use super::notes::Note;
use super::peer_space::PeerSpace;
use super::transfers::Need;
use super::unknown_groups::AbsentMember;
use super::wires::Wires;
use crate::log::Space;
use crate::observation::{EventSender, HostEvent};
use crate::slots::{Signal, Slots};
use crate::unpoisoned::lock;
use crate::watch::{Action, SleepPoint, Watch, WatchNote};

/// The name by which log filters select this file.
const TARGET: &str = "raft_server::groups::watcher";

/// Offers for further members that this host does not run are ignored.
const ABSENT_MAX: usize = 1 << 20;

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
    pub(crate) liveness: Liveness,
    space: Arc<Space>,
    pub(crate) peer_space: PeerSpace,
    /// The leaderships that this host supports for members that it does not run. Locked before the watch.
    absent: Mutex<BTreeMap<GroupId, AbsentMember>>,
}

impl Watcher {
    pub(crate) fn new(
        watch: Watch,
        wires: Arc<Wires>,
        liveness: Liveness,
        space: Arc<Space>,
    ) -> Self {
        let (slots, events, unled, has_other_connections, absent) = Default::default();
        Self {
            watch: Mutex::new(watch),
            wires,
            slots,
            events,
            unled,
            has_other_connections,
            liveness,
            space,
            peer_space: PeerSpace::default(),
            absent,
        }
    }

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

    /// Gives a window to each connected peer that answers markers.
    pub(crate) fn review_windows(&self) {
        let mut peers: Vec<_> = lock(&self.watch)
            .peers()
            .filter_map(|(peer, leading)| leading.and(Some(peer)))
            .collect();
        peers.retain(|&peer| self.liveness.is_shared_with(&[peer]));
        if let Some(transport) = self.wires.transport.get() {
            self.wires.windows.on_tick(&peers, &**transport);
        }
    }

    fn act(&self, action: Action) {
        match action {
            Action::Send(to, note) => {
                if matches!(note, WatchNote::Beacon(_)) {
                    let _ = self.wires.send_note(to, &Note::Space(self.space.level()));
                }
                if self.liveness.is_enabled && matches!(note, WatchNote::Beacon(_)) {
                    let _ = self.wires.send_note(to, &Note::Liveness);
                }
                let _ = self.wires.send_note(to, &Note::Watch(note));
            }
            Action::Offer(group, leader, point) => match self.slots.get(group) {
                Some(slot) => {
                    slot.state().offer = Some((leader, point));
                    slot.signal(Signal::Offer);
                }
                None => self.with(|watch| watch.refuse(group, leader)),
            },
            Action::Wake(group) => {
                self.end_absence(group);
                self.slots.signal(group, Signal::Wake);
            }
            Action::Elect(group)
                if self
                    .slots
                    .get(group)
                    .is_some_and(|it| !it.is_quiescent.load(Ordering::Relaxed)) =>
            {
                self.slots.signal(group, Signal::Elect)
            }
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
                self.liveness.on_lost(peer);
                self.peer_space.on_lost(peer);
                tracing::warn!(target: TARGET, %peer, "a host is lost");
                self.has_other_connections.store(true, Ordering::Relaxed);
                self.events.send(HostEvent::PeerLost(peer));
            }
        }
    }
}

/// The support of leaderships.
impl Watcher {
    /// A member that runs enters a leadership into the watch.
    pub(crate) fn support(
        &self,
        group: GroupId,
        leader: NodeId,
        point: SleepPoint,
        membership: &Arc<Membership>,
    ) {
        let mut absent = lock(&self.absent);
        absent.remove(&group);
        lock(&self.watch).support(group, leader, point, membership);
    }

    /// Passes an offer to its member. The host accepts it for a member that it does not run, so the digests agree and the
    /// leader can rest.
    pub(super) fn on_offer(&self, named: AbsentMember, point: SleepPoint) {
        let AbsentMember { group, leader, incarnation, .. } = named;
        let mut absent = lock(&self.absent);
        if let Some(slot) = self
            .slots
            .get(group)
            .filter(|slot| incarnation.is_none_or(|it| it == slot.identity.incarnation))
        {
            slot.state().leadership = Some((leader, point));
            return slot.signal(Signal::Support);
        }
        let mut watch = lock(&self.watch);
        if absent.contains_key(&group) || !watch.watches(group) && absent.len() < ABSENT_MAX {
            // No quorum of this membership can lose the leader.
            watch.support(group, leader, point, &Arc::new(Membership::of_voters([leader])));
            absent.insert(group, named);
            drop((watch, absent));
            let _ = self.wires.send_note(leader, &Note::Absent(group, point));
            // A leader that rests sends nothing that a successor would answer, and would count on its predecessor.
            if let Some(inbox) = self.slots.get(group).as_ref().and_then(|slot| slot.inbox.get()) {
                inbox.deliver_introduction(leader, Bytes::new(), Dialler::Peer);
            }
        }
    }

    /// Wakes the leader of a member that was absent.
    pub(super) fn end_absence(&self, group: GroupId) {
        let mut absent = lock(&self.absent);
        let Some(AbsentMember { leader, .. }) = absent.remove(&group) else { return };
        lock(&self.watch).on_awake(group);
        drop(absent);
        self.with(|watch| watch.refuse(group, leader));
    }

    /// The members that run here, and whose leaders expect another incarnation.
    pub(crate) fn unadmitted(&self) -> Vec<Identity> {
        let successor = |expected: AbsentMember| {
            let own = self.slots.get(expected.group)?.identity;
            (expected.incarnation? != own.incarnation).then_some(own)
        };
        self.absent_members().into_iter().filter_map(successor).collect()
    }

    /// Those whose leaders' hosts are connected.
    pub(crate) fn absent_members(&self) -> Vec<AbsentMember> {
        let (absent, watch) = (lock(&self.absent), lock(&self.watch));
        absent.values().copied().filter(|member| watch.is_connected(member.leader)).collect()
    }
}
