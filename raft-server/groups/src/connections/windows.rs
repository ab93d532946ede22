//! One window for the entries that all groups send to a peer.
//!
//! A transport sends in the order of arrival, so a full link would delay every group by the windows of all others. The
//! host therefore passes on only what the link carries in a short time, and keeps the rest in a fair queue. *Markers*
//! among the appends show what has arrived: the peer answers each with a note.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use raft_core::ports::Transport;
use raft_core::{
    AppendEntries, Body, GroupId, Identity, LogId, LogIndex, LogSlice, Message, NodeId, Round, Rpc,
    Term,
};
use tokio::time::Instant;

use super::fair_queue::FairQueue;
use crate::unpoisoned::lock;

/// The size at which a window begins, and below which it does not shrink.
const WINDOW_BYTES_MIN: u64 = 64 << 10;
/// A window shrinks while markers take this much longer than on an idle link.
const DELAY_MAX: Duration = Duration::from_millis(100);
const MARKERS_PER_WINDOW: u64 = 4;
/// What may wait for one peer. More is lost, as in a transport.
const QUEUE_BYTES_MAX: u64 = 64 << 20;
/// What a message counts in addition to its entries.
const ENVELOPE_BYTES: u64 = 128;
const MARKER_GROUP: GroupId = GroupId(u64::MAX);

/// The windows of the peers that answer markers. Messages to other peers go straight to the transport.
#[derive(Debug)]
pub(crate) struct Windows {
    own: Identity,
    bytes_max: u64,
    /// Held while the transport takes a message, so that the messages of a group keep their order.
    peers: Mutex<BTreeMap<NodeId, Window>>,
    /// The last answer of each peer. A transport may deliver it from within a call.
    answers: Mutex<BTreeMap<NodeId, (u64, Instant)>>,
    has_queued: AtomicBool,
}

#[derive(Debug)]
struct Window {
    size_bytes: u64,
    /// Positions in all bytes for this peer: passed on, followed by a marker, and known to have left the link.
    sent: u64,
    marked: u64,
    arrived: u64,
    /// The markers without an answer, and when they were sent.
    markers: VecDeque<(u64, Instant)>,
    /// The time of the quickest answer.
    round_trip: Duration,
    queue: FairQueue<Message>,
}

impl Windows {
    pub(crate) fn new(own: Identity, bytes_max: u64) -> Self {
        let (peers, answers, has_queued) = Default::default();
        Self { own, bytes_max, peers, answers, has_queued }
    }

    /// Sends a message of a group, now or in its turn. One without entries waits at most for those of its own group.
    pub(super) fn send(&self, message: Message, transport: &dyn Transport) {
        let has_entries = message.body().weight_bytes() > 0;
        if !has_entries && (!self.has_queued.load(Ordering::Acquire) || overtakes_entries(&message))
        {
            return transport.send(message);
        }
        let mut peers = lock(&self.peers);
        match peers.get_mut(&message.to).filter(|it| has_entries || it.queue.has(message.group)) {
            None => transport.send(message),
            Some(window) if window.has_room() && window.queue.is_empty() => {
                self.pass_on(window, message, transport)
            }
            Some(window) => {
                self.has_queued.store(true, Ordering::Release);
                window.queue.push(message.group, weight(&message), message);
            }
        }
    }

    /// A peer has received the marker at this position. It takes effect with the next [`flush`](Self::flush).
    pub(super) fn on_answer(&self, peer: NodeId, position: u64) {
        let answer = (position, Instant::now());
        lock(&self.answers)
            .entry(peer)
            .and_modify(|last| *last = answer.max(*last))
            .or_insert(answer);
    }

    /// Passes on what the answers have made room for.
    pub(super) fn flush(&self, transport: &dyn Transport) {
        let answers = std::mem::take(&mut *lock(&self.answers));
        let mut peers = lock(&self.peers);
        for (peer, (position, at)) in answers {
            let Some(window) = peers.get_mut(&peer) else { continue };
            window.on_answer(position, at, self.bytes_max);
            while window.has_room()
                && let Some(message) = window.queue.pop()
            {
                self.pass_on(window, message, transport);
            }
        }
        self.has_queued
            .store(peers.values().any(|window| !window.queue.is_empty()), Ordering::Release);
    }

    /// Sets the peers that have a window. What waits for another one is lost. A full window repeats its marker, which
    /// may be lost too.
    pub(super) fn on_tick(&self, answering: &[NodeId], transport: &dyn Transport) {
        let mut peers = lock(&self.peers);
        peers.retain(|peer, _| answering.contains(peer));
        for &peer in answering {
            let window = peers
                .entry(peer)
                .or_insert_with(|| Window::new(WINDOW_BYTES_MIN.min(self.bytes_max)));
            if !window.has_room() {
                self.mark(window, peer, transport);
            }
        }
    }

    fn pass_on(&self, window: &mut Window, message: Message, transport: &dyn Transport) {
        let to = message.to;
        window.sent += weight(&message);
        transport.send(message);
        if window.sent - window.marked >= window.size_bytes / MARKERS_PER_WINDOW {
            self.mark(window, to, transport);
        }
    }

    /// A marker is an append, because a transport keeps the order only within a kind of message.
    fn mark(&self, window: &mut Window, to: NodeId, transport: &dyn Transport) {
        if std::mem::replace(&mut window.marked, window.sent) < window.sent {
            window.markers.push_back((window.sent, Instant::now()));
        }
        let append = AppendEntries {
            slice: LogSlice::empty(LogId::ORIGIN),
            commit: LogIndex::ZERO,
            round: Round(window.sent),
        };
        transport.send(Message {
            cluster: self.own.cluster,
            group: MARKER_GROUP,
            from: self.own.node,
            from_incarnation: self.own.incarnation,
            to,
            to_incarnation: None,
            rpc: Rpc::new(Term(0), Body::AppendEntries(append))
                .expect("a marker has no entry of a later term"),
        });
    }
}

impl Window {
    const fn new(size_bytes: u64) -> Self {
        Self {
            size_bytes,
            sent: 0,
            marked: 0,
            arrived: 0,
            markers: VecDeque::new(),
            round_trip: Duration::MAX,
            queue: FairQueue::new(QUEUE_BYTES_MAX),
        }
    }

    /// The next message may exceed the window.
    const fn has_room(&self) -> bool {
        self.sent - self.arrived < self.size_bytes
    }

    /// Within one round trip, a full window doubles if the link keeps up, and halves if it does not.
    fn on_answer(&mut self, position: u64, now: Instant, bytes_max: u64) {
        let Some(place) = self.markers.iter().position(|marker| marker.0 == position) else {
            return;
        };
        let (took, bytes_min) = (now - self.markers[place].1, WINDOW_BYTES_MIN.min(bytes_max));
        let (was_full, freed) = (!self.has_room(), position - self.arrived);
        self.markers.drain(..=place);
        (self.arrived, self.round_trip) = (position, self.round_trip.min(took));
        if took - self.round_trip <= DELAY_MAX {
            self.size_bytes = bytes_max.min(self.size_bytes + if was_full { freed } else { 0 });
        } else if self.size_bytes > bytes_min {
            self.size_bytes = bytes_min.max(self.size_bytes.saturating_sub(freed / 2));
        } else {
            // Nothing waits in the transport, so the path has become longer.
            self.round_trip = took;
        }
    }
}

/// The position that a marker states. No leader has term 0.
pub(super) fn marked_position(message: &Message) -> Option<u64> {
    let Body::AppendEntries(append) = message.body() else { return None };
    (message.group == MARKER_GROUP && message.term() == Term(0) && append.prev() == LogId::ORIGIN)
        .then_some(append.round.0)
}

fn weight(message: &Message) -> u64 {
    ENVELOPE_BYTES + message.body().weight_bytes()
}

/// Elections, and what a follower needs to keep its leader while its forwarded commands wait.
const fn overtakes_entries(message: &Message) -> bool {
    matches!(
        message.body(),
        Body::PreVote(_)
            | Body::PreVoteResponse(_)
            | Body::RequestVote(_)
            | Body::RequestVoteResponse(_)
            | Body::AppendEntriesResponse(_)
            | Body::TimeoutNowResponse(_)
            | Body::ReadIndex(_)
    )
}
