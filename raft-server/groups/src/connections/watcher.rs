//! Carries out what the watch of a host decides.

use std::sync::{Arc, Mutex};

use super::notes::Note;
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
            Action::Elect(group) => self.slots.signal(group, Signal::Elect),
            Action::Connected(peer) => {
                tracing::info!(target: TARGET, %peer, "a host is connected");
                lock(&self.wires.refusals).remove(&peer);
                self.events.send(HostEvent::PeerConnected(peer));
                // Their elections may have a quorum now.
                self.slots.awake_with(peer).iter().for_each(|slot| slot.ring());
            }
            Action::Lost(peer) => {
                tracing::warn!(target: TARGET, %peer, "a host is lost");
                self.events.send(HostEvent::PeerLost(peer));
            }
        }
    }
}
