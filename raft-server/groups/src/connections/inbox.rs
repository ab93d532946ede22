//! The receiving side of the transport.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use raft_core::ports::{
    BootstrapFingerprint, Dialler, Inbox, PeerRefusal, SnapshotOffer, SnapshotRefusal,
    SnapshotResponse,
};
use raft_core::{Body, GroupId, Identity, LogIndex, Message, NodeId, wire};

use raft_server_node::hosted::Occasion;

use super::notes::{self, Note};
use super::unknown_groups::{AbsentMember, UnknownGroups};
use super::watcher::Watcher;
use super::windows::marked_position;
use crate::slots::{Signal, Slot};
use crate::unpoisoned::lock;
use crate::watch::WatchNote;

/// The name by which log filters select this file.
const TARGET: &str = "raft_server::groups::inbox";

/// Stated by every host, so that a host and a single node refuse each other: the bytes of "raftgrps".
const FINGERPRINT: BootstrapFingerprint = BootstrapFingerprint(0x7261_6674_6772_7073);

/// Passes what arrives to its group. The transport admits hosts; each group admits its own members.
pub(crate) struct HostInbox {
    pub(crate) identity: Identity,
    /// The watcher has the transport, which has this.
    pub(crate) watcher: Weak<Watcher>,
    pub(crate) unknown: Arc<UnknownGroups>,
}

impl Inbox for HostInbox {
    raft_core::without! { introduction deliver_introduction }

    fn deliver(&self, message: Message) {
        if let Some(watcher) = self.watcher.upgrade() {
            self.route(&watcher, watcher.slots.get(message.group), message);
        }
    }

    fn deliver_all(&self, messages: Vec<Message>) {
        if let Some(watcher) = self.watcher.upgrade() {
            let slots = watcher.slots.for_delivery(messages.iter().map(|message| message.group));
            slots.into_iter().zip(messages).for_each(|(slot, it)| self.route(&watcher, slot, it));
        }
    }

    fn deliver_from_host(&self, from: NodeId, payload: Bytes) {
        if let Some(watcher) = self.watcher.upgrade() {
            notes::decode(&payload).for_each(|note| self.on_note(&watcher, from, note));
        }
    }

    /// Groups that sleep wait for the judgement of a quorum.
    fn peer_unreachable(&self, peer: NodeId) {
        let Some(watcher) = self.watcher.upgrade() else { return };
        let awake = watcher.slots.awake_with(peer);
        watcher.with(|watch| watch.on_unreachable(peer));
        awake
            .iter()
            .filter_map(|slot| slot.inbox.get())
            .for_each(|inbox| inbox.peer_unreachable(peer));
    }

    fn refused_by_peer(&self, peer: NodeId, refusal: PeerRefusal, reason: &str) {
        let reason = if refusal == PeerRefusal::OtherBootstrap {
            "it is a single node, and no host of groups"
        } else {
            reason
        };
        tracing::error!(target: TARGET, %peer, reason, "a peer refuses this host");
        if let Some(watcher) = self.watcher.upgrade() {
            lock(&watcher.wires.refusals).insert(peer, reason.to_owned());
        }
    }

    fn snapshot_offered(&self, from: NodeId, offer: &SnapshotOffer) -> SnapshotResponse {
        let refuse =
            |reason: &str| SnapshotResponse::Refuse(SnapshotRefusal::Failed(reason.to_owned()));
        let message = &offer.message;
        if !self.is_addressed(from, message) {
            return refuse("the offer is for another cluster or host");
        }
        let slot = self.watcher.upgrade().and_then(|watcher| watcher.slots.get(message.group));
        let Some((slot, inbox)) = slot.as_ref().and_then(|slot| Some((slot, slot.inbox.get()?)))
        else {
            self.unknown.on_message(message);
            return refuse("the group does not run on this host");
        };
        if message.to_incarnation.is_some_and(|to| to != slot.identity.incarnation) {
            return refuse("the offer is for another incarnation of this member");
        }
        let is_admitted = {
            let state = slot.state();
            let pinned = state.peer(from).map(|peer| peer.incarnation);
            // A successor may lead by a configuration that this member lacks. Its number is lower if its clock was early.
            let is_member = pinned.is_some_and(|it| {
                it <= Some(message.from_incarnation) || state.leader == Some(from)
            });
            is_member || state.accepts_outsiders
        };
        if is_admitted || self.watcher.upgrade().is_some_and(|it| may_lead(&it, slot, from)) {
            inbox.snapshot_offered(from, offer)
        } else {
            refuse("the sender is no member of this group")
        }
    }

    fn bootstrap_fingerprint(&self) -> Option<BootstrapFingerprint> {
        Some(FINGERPRINT)
    }
}

impl HostInbox {
    fn route(&self, watcher: &Watcher, slot: Option<Arc<Slot>>, message: Message) {
        if let Some(position) = marked_position(&message) {
            // A full window repeats its marker.
            let _ = watcher.wires.send_note(message.from, &Note::Marker(position));
            return;
        }
        let Some(slot) = slot else {
            if self.is_addressed(message.from, &message) {
                self.unknown.on_message(&message);
            }
            return;
        };
        // A host that is no member may know that this one was removed, or has lost its data.
        let is_introduction = Occasion::of(&message).is_some();
        let is_admitted = {
            let mut state = slot.state();
            // The node forgets a refusal with the next message of that peer.
            state.refused_by.retain(|&peer| peer != message.from);
            state.admits(message.from)
        };
        let is_admitted = is_admitted || may_lead(watcher, &slot, message.from);
        let Some(inbox) = slot.inbox.get() else { return };
        let is_from_leader = matches!(message.body(), Body::AppendEntries(_))
            || matches!(Occasion::of(&message), Some(Occasion::Leading | Occasion::LeadingWitness));
        if !is_admitted && is_from_leader {
            // A member that has missed the addition of its leader accepts outsiders after a time without one.
            slot.signal(Signal::Wake);
        }
        if is_admitted || is_introduction {
            return inbox.deliver(message);
        }
        inbox.deliver_introduction(message.from, Bytes::new(), Dialler::Peer);
        if matches!(message.body(), Body::PreVote(_) | Body::RequestVote(_)) {
            refuse(watcher, &message, PeerRefusal::NotAPeer);
        }
    }

    fn on_note(&self, watcher: &Watcher, from: NodeId, note: Note) {
        let of_member =
            |group: GroupId| watcher.slots.get(group).filter(|slot| slot.state().admits(from));
        match note {
            Note::Watch(note) => {
                if matches!(note, WatchNote::Beacon(_)) {
                    watcher.liveness.on_beacon(from);
                    watcher.peer_space.on_beacon(from);
                }
                watcher.with(|watch| watch.on_note(from, note));
            }
            Note::Liveness => watcher.liveness.on_stated(from),
            Note::Offer(group, point, incarnation, is_witness) if watcher.liveness.is_enabled => {
                watcher
                    .on_offer(AbsentMember { group, leader: from, incarnation, is_witness }, point)
            }
            Note::Offer(..) => {}
            Note::Absent(group, point) => {
                if let Some(slot) = of_member(group) {
                    slot.state().absent.insert(from, point);
                    slot.signal(Signal::Support);
                }
            }
            Note::Marker(position) => {
                watcher.wires.windows.on_answer(from, position);
                watcher.wires.due.notify_one();
            }
            Note::ForGroup(group, payload) => {
                if let Some(inbox) = of_member(group).as_ref().and_then(|slot| slot.inbox.get()) {
                    inbox.deliver_from_host(from, payload.into());
                }
            }
            Note::Founded(group) => {
                of_member(group).iter().for_each(|it| it.signal(Signal::Founded))
            }
            Note::FirstVote(fingerprint, encoded) => {
                let message = wire::decode(&encoded.into());
                if let Some(message) = message.ok().filter(|it| self.is_addressed(from, it)) {
                    self.on_first_vote(watcher, BootstrapFingerprint(fingerprint), message);
                }
            }
            Note::Shards(note) => {
                self.unknown.shard_port().iter().for_each(|it| it.on_note(from, &note))
            }
            Note::Space(level) => watcher.peer_space.on_stated(from, level),
            Note::Roles(roles) => watcher.wires.on_roles(from, roles),
            Note::Probe(group) => self.on_probe(watcher, from, group),
            Note::Runs(group, applied) => {
                watcher.slots.on_answer(group, from, |it| it.applied = applied);
                self.unknown.shard_port().inspect(|it| it.on_ordinary_group(group, from));
            }
            Note::Stored(group, at) => watcher.slots.on_answer(group, from, |it| it.stored = at),
            Note::Refused(group, refusal) => {
                of_member(group).iter().for_each(|slot| on_refused(slot, from, refusal));
            }
        }
    }

    fn on_probe(&self, watcher: &Watcher, from: NodeId, group: GroupId) {
        let Some(applied) = self.unknown.applied_by_ordinary(group) else { return };
        let stored = watcher.slots.get(group).map_or(0, |it| it.stored.load(Ordering::Relaxed));
        for note in [Note::Stored(group, LogIndex(stored)), Note::Runs(group, applied)] {
            // The sender asks again.
            let _ = watcher.wires.send_note(from, &note);
        }
    }

    fn on_first_vote(&self, watcher: &Watcher, theirs: BootstrapFingerprint, message: Message) {
        let slot = watcher.slots.get(message.group);
        let own = slot.as_ref().and_then(|slot| slot.inbox.get()?.bootstrap_fingerprint());
        // A member that has joined in place of a destroyed one knows that the group has had its first election.
        let has_returned = slot
            .as_ref()
            .is_some_and(|slot| slot.identity.incarnation != self.identity.incarnation);
        if own.map_or(!has_returned, |own| own == theirs) {
            self.route(watcher, slot, message);
        } else {
            refuse(watcher, &message, PeerRefusal::OtherBootstrap);
        }
    }

    fn is_addressed(&self, from: NodeId, message: &Message) -> bool {
        (message.cluster, message.from, message.to)
            == (self.identity.cluster, from, self.identity.node)
    }
}

/// Whether an outsider may have been added while this member was away. Unlike the holder of an old certificate, a listed host
/// need not wait for ten election timeouts. A member that follows another leader learns of the addition from that leader.
fn may_lead(watcher: &Watcher, slot: &Slot, host: NodeId) -> bool {
    let is_needed = {
        let state = slot.state();
        state.peer(host).is_none() && state.leader.is_none_or(|leader| leader == host)
    };
    is_needed && watcher.wires.listed_peers().contains(&host)
}

fn refuse(watcher: &Watcher, message: &Message, refusal: PeerRefusal) {
    // The candidate campaigns again.
    let _ = watcher.wires.send_note(message.from, &Note::Refused(message.group, refusal));
}

fn on_refused(slot: &Slot, by: NodeId, refusal: PeerRefusal) {
    let reason = if refusal == PeerRefusal::OtherBootstrap {
        "its member of this group was created with other founders or another kind of start, or has had a leader"
    } else {
        "its member of this group does not have this host as a member"
    };
    let mut state = slot.state();
    if !state.refused_by.contains(&by)
        && let Some(inbox) = slot.inbox.get()
    {
        state.refused_by.push(by);
        drop(state);
        inbox.refused_by_peer(by, refusal, reason);
    }
}
