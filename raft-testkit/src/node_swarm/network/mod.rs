//! The network: delays, losses, duplicates and cuts. Messages are encoded and decoded as on a real one.

mod dials;
mod late_offers;
mod transport;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use raft_core::ports::{
    ConnectionFailure, Inbox, SnapshotOffer, SnapshotOutcome, SnapshotTransfer,
};
use raft_core::{Body, LogId, Message, NodeId, wire};
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

use super::conditions::{Conditions, random_delay};
use super::observers::Observers;
use super::shared::Shared;
use crate::simulation::{Endpoints, Notice, Reception};
use crate::trace::record::{Loss, RecordKind};

/// The size of the chunks of a snapshot: small, so that transfers are interrupted.
const CHUNK_BYTES: u32 = 256;
/// One transfer in so many is as slow as that of a large state: the log outgrows its limit meanwhile.
const TRANSFERS_TO_SLOW: u64 = 4;
/// As over QUIC, a receiver gives up a transfer whose sender has sent no chunk for this long.
const STALL_TIMEOUT: Duration = Duration::from_secs(30);

/// Connects the nodes of a run.
pub(super) struct Network {
    shared: Arc<Shared>,
    observers: Observers,
    state: Mutex<State>,
    /// Notified when an event is due before all others.
    earlier: Notify,
}

struct State {
    conditions: Conditions,
    /// The links between these machines have good conditions instead.
    healthy: BTreeSet<NodeId>,
    /// The bandwidth of narrow links.
    narrow: Option<u64>,
    /// When each of these has sent the entries that it got.
    entries_sent_at: BTreeMap<(NodeId, NodeId), Duration>,
    endpoints: Endpoints,
    cuts: BTreeSet<(NodeId, NodeId)>,
    /// Until when a link holds what is sent over it.
    held_until: BTreeMap<(NodeId, NodeId), Duration>,
    /// Until when the snapshots that a node receives are altered.
    corrupt_until: BTreeMap<NodeId, Duration>,
    /// By the time of the run, and by the order in which they were added.
    events: BTreeMap<(Duration, u64), NetworkEvent>,
    added: u64,
    /// When the last message of a link arrives.
    last: BTreeMap<(NodeId, NodeId), Duration>,
    /// When a link has sent all that it got.
    free_at: BTreeMap<(NodeId, NodeId), Duration>,
    /// The latest transfer of a snapshot over each link.
    transfers: BTreeMap<(NodeId, NodeId), SnapshotLink>,
    /// The latest offer of each snapshot, by its receiver.
    offers: BTreeMap<NodeId, BTreeMap<LogId, SnapshotOffer>>,
}

/// A transfer of a snapshot.
struct SnapshotLink {
    number: u64,
    /// The receiving end, between two chunks.
    into: Option<Reception>,
}

enum NetworkEvent {
    Arrives { to: NodeId, frame: Bytes },
    HostMessage { from: NodeId, to: NodeId, payload: Bytes },
    Notice(Notice),
    Dials { node: NodeId, start: u64, dial: Dial },
    ChunkIsOverdue { link: (NodeId, NodeId), number: u64, offset: u64 },
}

/// Why a process dials.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Dial {
    /// Its peers have changed.
    Once,
    /// A pause has ended, and another one follows.
    Again,
}

impl Network {
    pub(super) fn new(observers: Observers, shared: &Arc<Shared>, conditions: Conditions) -> Self {
        let state = State {
            conditions,
            healthy: BTreeSet::new(),
            narrow: None,
            entries_sent_at: BTreeMap::new(),
            endpoints: Endpoints::default(),
            cuts: BTreeSet::new(),
            held_until: BTreeMap::new(),
            corrupt_until: BTreeMap::new(),
            events: BTreeMap::new(),
            added: 0,
            last: BTreeMap::new(),
            free_at: BTreeMap::new(),
            transfers: BTreeMap::new(),
            offers: BTreeMap::new(),
        };
        Self {
            shared: Arc::clone(shared),
            observers,
            state: Mutex::new(state),
            earlier: Notify::new(),
        }
    }

    /// Delivers what is due, for as long as the run lasts.
    pub(super) async fn run(self: Arc<Self>) {
        loop {
            let next = self.state().events.first_key_value().map(|(&(at, _), _)| at);
            let now = self.shared.elapsed();
            match next {
                Some(at) if at <= now => self.deliver_next(),
                // The result does not matter: either way the first event is looked at again.
                Some(at) => drop(timeout(at - now, self.earlier.notified()).await),
                None => self.earlier.notified().await,
            }
        }
    }

    fn deliver_next(&self) {
        let Some((_, event)) = self.state().events.pop_first() else { return };
        match event {
            NetworkEvent::Arrives { to, frame } => {
                let Some(inbox) = self.inbox(to) else { return };
                match wire::decode(&frame) {
                    // The connection was closed meanwhile.
                    Ok(message) if self.state().endpoints.refuse_each_other(message.from, to) => {
                        self.lose(&message, Loss::Network);
                    }
                    Ok(message) => {
                        self.shared.count(|count| count.messages += 1);
                        self.shared.digest(&frame);
                        inbox.deliver(message);
                    }
                    Err(error) => {
                        self.shared.violate("messages can be decoded", &error.to_string());
                    }
                }
            }
            NetworkEvent::HostMessage { from, to, payload } => {
                if let Some(inbox) = self.inbox(to) {
                    inbox.deliver_from_host(from, payload);
                }
            }
            NetworkEvent::Dials { node, start, dial } => self.dial(node, start, dial),
            NetworkEvent::ChunkIsOverdue { link, number, offset } => {
                let mut state = self.state();
                if let Some(current) = state.transfers.get_mut(&link) {
                    current.into.take_if(|it| (current.number, it.offset) == (number, offset));
                }
            }
            NetworkEvent::Notice(notice) => {
                self.inbox(notice.at).into_iter().for_each(|inbox| notice.deliver(&*inbox));
            }
        }
    }

    pub(super) fn common_conditions(&self) -> Conditions {
        self.state().conditions
    }

    pub(super) fn set_conditions(&self, conditions: Conditions) {
        self.state().conditions = conditions;
    }

    /// From now on the links between these machines have no fault. What they hold back still arrives late.
    pub(super) fn heal_among(&self, healthy: &BTreeSet<NodeId>) {
        let mut state = self.state();
        state.cuts.retain(|(from, to)| !healthy.contains(from) || !healthy.contains(to));
        state.corrupt_until.retain(|node, _| !healthy.contains(node));
        state.healthy.clone_from(healthy);
    }

    /// Each link carries so many bytes of entries a second, and drops none. As over QUIC, other messages overtake them.
    pub(super) fn narrow(&self, bytes_per_second: u64) {
        self.state().narrow = Some(bytes_per_second);
    }

    pub(super) fn is_cut(&self, from: NodeId, to: NodeId) -> bool {
        self.state().cuts.contains(&(from, to))
    }

    fn conditions(&self, (from, to): (NodeId, NodeId)) -> Conditions {
        let state = self.state();
        let is_healthy = state.healthy.contains(&from) && state.healthy.contains(&to);
        if is_healthy { Conditions::GOOD } else { state.conditions }
    }

    /// When a narrow link has carried a message that arrives at `due` otherwise. `None` unless it has to wait in line.
    fn after_entries(&self, message: &Message, bytes: usize, due: Duration) -> Option<Duration> {
        let waits = matches!(
            message.body(),
            Body::AppendEntries(_)
                | Body::TimeoutNow(_)
                | Body::ReadIndexResponse(_)
                | Body::InstallSnapshot(_)
                | Body::Propose(_)
                | Body::ProposeResponse(_)
        );
        let mut state = self.state();
        let rate = state.narrow.filter(|_| waits)?;
        let free_at = state.entries_sent_at.entry((message.from, message.to)).or_default();
        *free_at = due.max(*free_at) + Duration::from_micros(bytes as u64 * 1_000_000 / rate);
        Some(*free_at)
    }

    /// Cuts the way from one node to another.
    pub(super) fn cut(&self, from: NodeId, to: NodeId) {
        self.state().cuts.insert((from, to));
        self.observers
            .with(from.max(to))
            .for_each(|it| it.record(from, RecordKind::LinkCut { to }));
        self.report_unreachable(from, to);
    }

    pub(super) fn heal(&self, from: NodeId, to: NodeId) {
        self.state().cuts.remove(&(from, to));
        self.observers
            .with(from.max(to))
            .for_each(|it| it.record(from, RecordKind::LinkHealed { to }));
    }

    /// What is sent from one node to another during this time arrives after it.
    pub(super) fn hold_back(&self, from: NodeId, to: NodeId, time: Duration) {
        let until = self.shared.elapsed() + time;
        let mut state = self.state();
        let held_until = state.held_until.entry((from, to)).or_default();
        *held_until = until.max(*held_until);
    }

    /// Alters the data of the snapshots that a node receives during this time.
    pub(super) fn corrupt_transfers(&self, to: NodeId, time: Duration) {
        self.state().corrupt_until.insert(to, self.shared.elapsed() + time);
    }

    /// How long a link takes for a chunk of a snapshot, which holds up no message.
    fn chunk_time(&self, link: (NodeId, NodeId)) -> Duration {
        let (conditions, zero) = (self.conditions(link), Duration::ZERO);
        let sent = conditions.sent_at(zero, CHUNK_BYTES as usize, &mut Duration::default());
        self.held_for(link) + self.delay(3) + sent.unwrap_or(zero)
    }

    /// How long a link still holds what is sent over it now.
    fn held_for(&self, link: (NodeId, NodeId)) -> Duration {
        let until = self.state().held_until.get(&link).copied().unwrap_or_default();
        until.saturating_sub(self.shared.elapsed())
    }

    /// The process has ended.
    pub(super) fn leave(&self, node: NodeId, how: ConnectionFailure) {
        // As with QUIC, a connected peer gets a close, or a report of the closed port. Only its recording shows that.
        let peers = self.state().endpoints.peers_of(node);
        for peer in peers {
            if self.start_of(peer).is_some_and(|start| self.connected(node, peer, start)) {
                self.inbox(peer)
                    .inspect(|it| it.connection_failed(node, how, "its process has ended"));
            }
        }
        let others: Vec<NodeId> = {
            let mut state = self.state();
            state.endpoints.leave(node);
            state.transfers.retain(|&(from, to), _| from != node && to != node);
            state.endpoints.nodes().collect()
        };
        for other in others {
            self.report_unreachable(other, node);
        }
    }

    fn report_unreachable(&self, at: NodeId, peer: NodeId) {
        self.notify(Notice { at, peer, refusal: None });
    }

    /// A host learns soon of a refusal. That a peer is unreachable it learns soon, or never.
    fn notify(&self, notice: Notice) {
        if notice.refusal.is_some() || self.shared.one_in(2) {
            let due = self.shared.elapsed() + self.shared.millis(1..100);
            self.add(due, NetworkEvent::Notice(notice));
        }
    }

    fn send(&self, message: &Message, is_urgent: bool) {
        let link = (message.from, message.to);
        let (conditions, is_cut) = (self.conditions(link), self.is_cut(link.0, link.1));
        if is_cut || self.shared.below(1_000) < conditions.lost {
            return self.lose(message, if is_cut { Loss::CutOff } else { Loss::Network });
        }
        if self.state().endpoints.refuse_each_other(message.from, message.to) {
            return self.lose(message, Loss::Network);
        }
        let mut frame = Vec::new();
        wire::encode(message, &mut frame);
        let frame = Bytes::from(frame);
        let now = self.shared.elapsed();
        let sent_at = {
            let mut state = self.state();
            conditions.sent_at(now, frame.len(), state.free_at.entry(link).or_default())
        };
        let Some(sent_at) = sent_at else { return self.lose(message, Loss::Network) };
        let Conditions { is_ordered, duplicated, delay_millis, .. } = conditions;
        let mut due = sent_at + self.held_for(link) + self.delay(delay_millis);
        if is_ordered {
            let mut state = self.state();
            let last = state.last.entry(link).or_insert(due);
            due = due.max(*last);
            *last = due;
        }
        if !is_urgent {
            due = self.after_entries(message, frame.len(), due).unwrap_or(due);
        }
        if self.shared.below(1_000) < duplicated {
            self.shared.count(|count| count.duplicates += 1);
            let again = due + self.shared.millis(0..5_000);
            self.add(again, NetworkEvent::Arrives { to: message.to, frame: frame.clone() });
        }
        self.add(due, NetworkEvent::Arrives { to: message.to, frame });
    }

    fn lose(&self, message: &Message, why: Loss) {
        self.shared.count(|count| count.losses += 1);
        if let Some(observer) = self.observers.of(message.group) {
            observer.on_lost(message, why);
        }
    }

    fn delay(&self, millis: u64) -> Duration {
        self.shared.random(|prng| random_delay(prng, millis))
    }

    fn add(&self, due: Duration, event: NetworkEvent) {
        let mut state = self.state();
        state.added += 1;
        let place = (due, state.added);
        let is_first = state.events.first_key_value().is_none_or(|(&first, _)| place < first);
        state.events.insert(place, event);
        drop(state);
        if is_first {
            self.earlier.notify_one();
        }
    }

    fn inbox(&self, node: NodeId) -> Option<Arc<dyn Inbox>> {
        self.state().endpoints.inbox(node)
    }

    /// The number of the process of a node that runs.
    fn start_of(&self, node: NodeId) -> Option<u64> {
        self.state().endpoints.get(node).map(|endpoint| endpoint.start)
    }

    /// The receiving process, if it is the one that a transfer began with and can be reached.
    fn connected(&self, from: NodeId, to: NodeId, start: u64) -> bool {
        let state = self.state();
        !state.cuts.contains(&(from, to))
            && state.endpoints.get(to).is_some_and(|endpoint| endpoint.start == start)
            && state.endpoints.accept_each_other(from, to)
    }

    /// Sends a snapshot to the end, unless something interrupts it.
    async fn transfer(&self, number: u64, transfer: &mut SnapshotTransfer) -> SnapshotOutcome {
        let (from, to) = (transfer.offer.message.from, transfer.offer.message.to);
        let broken = |offset| SnapshotOutcome::Broken { offset, reason: "interrupted".to_owned() };
        sleep(self.delay(3)).await;
        let (Some(start), Some(inbox)) = (self.start_of(to), self.inbox(to)) else {
            return broken(0);
        };
        if !self.connected(from, to, start) {
            return broken(0);
        }
        match Reception::begin(&*inbox, from, &transfer.offer) {
            Ok(into) => self.hold((from, to), number, into),
            Err(outcome) => return outcome,
        }
        if !self.shared.faults_ended() && self.shared.one_in(TRANSFERS_TO_SLOW) {
            sleep(self.shared.millis(1_000..4_000)).await;
        }
        let chunk_bytes = u64::from(transfer.chunk_bytes(CHUNK_BYTES));
        loop {
            sleep(self.chunk_time((from, to))).await;
            let receiving = {
                let mut state = self.state();
                let current = state.transfers.get_mut(&(from, to));
                current
                    .filter(|current| current.number == number)
                    .and_then(|current| current.into.take())
            };
            let Some(mut into) = receiving else { return SnapshotOutcome::Cancelled };
            if !self.connected(from, to, start) {
                return broken(into.offset);
            }
            if let Some(observer) = self.observers.of(transfer.offer.message.group) {
                observer.on_chunk(from, transfer.offer.last);
            }
            if into.offset == transfer.offer.size_bytes {
                let outcome = into.finish();
                self.shared
                    .count(|it| it.snapshots += u64::from(outcome == SnapshotOutcome::Accepted));
                return outcome;
            }
            let end = transfer.offer.size_bytes.min(into.offset + chunk_bytes);
            let is_altered = Some(&self.shared.elapsed()) < self.state().corrupt_until.get(&to);
            if let Err(outcome) = into.copy(&mut *transfer.data, end, is_altered) {
                return outcome;
            }
            self.hold((from, to), number, into);
        }
    }

    /// Keeps the receiving end of a transfer, until the transfer ends or stalls, or a process of it ends.
    fn hold(&self, link: (NodeId, NodeId), number: u64, into: Reception) {
        let overdue = NetworkEvent::ChunkIsOverdue { link, number, offset: into.offset };
        self.add(self.shared.elapsed() + STALL_TIMEOUT, overdue);
        if let Some(current) = self.state().transfers.get_mut(&link)
            && current.number == number
        {
            current.into = Some(into);
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
