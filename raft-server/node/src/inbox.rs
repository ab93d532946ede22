//! The receiving end of the transport.

use std::sync::{Arc, Weak};

use bytes::Bytes;
use raft_core::ports::{
    BootstrapFingerprint, ConnectionFailure, Dialler, Inbox, PeerRefusal, SnapshotOffer,
    SnapshotRefusal, SnapshotResponse,
};
use raft_core::{Message, NodeId};

use crate::life::Porter;
use crate::mailbox::Mailbox;
use crate::observation::counters::Counters;
use crate::observation::peer_refusals::{PeerRefusals, RefusedBy};
use crate::snapshots::Snapshots;

/// The name by which filters of logs select these lines.
const TARGET: &str = "raft_server::node::inbox";

/// The host messages that may wait for the driver.
const HOST_MESSAGES_MAX: usize = 256;

/// Puts what the transport receives into the mailbox.
#[derive(Debug)]
pub(crate) struct NodeInbox {
    pub(crate) mailbox: Arc<Mailbox>,
    pub(crate) counters: Arc<Counters>,
    pub(crate) refusals: Arc<PeerRefusals>,
    /// `None` in a node without a snapshot store. A transport that outlives the node must not keep the store locked.
    pub(crate) snapshots: Option<Weak<Snapshots>>,
    pub(crate) fingerprint: Option<BootstrapFingerprint>,
    pub(crate) porter: Arc<Porter>,
}

impl Inbox for NodeInbox {
    fn deliver(&self, message: Message) {
        self.refusals.remove(message.from);
        let bytes = message.body().weight_bytes();
        let dropped = self.mailbox.deliver(std::iter::once((message, bytes)));
        self.counters.inbox_dropped.add(dropped);
    }

    fn deliver_all(&self, messages: Vec<Message>) {
        if let Some(message) = messages.first() {
            self.refusals.remove(message.from);
        }
        // The weights are computed before the lock is taken.
        let weighed: Vec<_> =
            messages.into_iter().map(|message| (message.body().weight_bytes(), message)).collect();
        let dropped =
            self.mailbox.deliver(weighed.into_iter().map(|(bytes, message)| (message, bytes)));
        self.counters.inbox_dropped.add(dropped);
    }

    fn bootstrap_fingerprint(&self) -> Option<BootstrapFingerprint> {
        self.fingerprint
    }

    fn introduction(&self, to: NodeId) -> Option<Bytes> {
        self.porter.introduction(to)
    }

    fn deliver_introduction(&self, from: NodeId, introduction: Bytes, dialler: Dialler) {
        self.mailbox.post(|arrivals| {
            // A peer that is refused dials again.
            if arrivals.introductions.len() < HOST_MESSAGES_MAX {
                arrivals.introductions.push((from, introduction, dialler));
            }
        });
    }

    fn accepts_other_bootstrap(&self, introduction: &[u8]) -> bool {
        self.porter.accepts_other_bootstrap(introduction)
    }

    fn refuses_earlier_releases(&self) -> bool {
        self.porter.is_strict()
    }

    fn deliver_from_host(&self, from: NodeId, payload: Bytes) {
        self.mailbox.post(|arrivals| {
            if arrivals.host_messages.len() < HOST_MESSAGES_MAX {
                arrivals.host_messages.push((from, payload));
            } else {
                self.counters.inbox_dropped.add(1);
            }
        });
    }

    fn snapshot_offered(&self, from: NodeId, offer: &SnapshotOffer) -> SnapshotResponse {
        let reason = match self.snapshots.as_ref().map(Weak::upgrade) {
            _ if !self.porter.accepts_snapshot(&offer.message) => {
                "the sender is not known to be of this node's history"
            }
            Some(Some(snapshots)) => return snapshots.offered(from, offer),
            Some(None) => "the node has stopped",
            None => "this node has no snapshot store",
        };
        SnapshotResponse::Refuse(SnapshotRefusal::Failed(reason.to_owned()))
    }

    fn refused_by_peer(&self, peer: NodeId, refusal: PeerRefusal, reason: &str) {
        tracing::error!(target: TARGET, %peer, reason, "a peer refuses this node");
        self.refusals.insert(peer, RefusedBy { refusal, reason: reason.to_owned() });
    }

    fn connection_failed(&self, peer: NodeId, failure: ConnectionFailure, reason: &str) {
        self.refusals.add_failure(peer, failure, reason);
    }

    fn peer_unreachable(&self, peer: NodeId) {
        self.mailbox.post(|arrivals| {
            // A connection that is lost again and again must not fill the queue.
            if !arrivals.unreachable.contains(&peer) {
                arrivals.unreachable.push(peer);
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use raft_core::{
        AppendEntries, Body, ClusterId, Entry, GroupId, Incarnation, LogId, LogIndex, LogSlice,
        Round, Rpc, Term,
    };

    use super::*;
    use crate::mailbox::QueueLimits;

    /// An append with one entry that weighs `payload_bytes` and the allowance for an entry.
    fn append(payload_bytes: usize) -> Message {
        let command = Bytes::from(vec![0; payload_bytes]);
        let entry = Entry::command(LogId::new(Term(1), LogIndex(1)), command);
        let append = AppendEntries {
            slice: LogSlice::new(LogId::ORIGIN, vec![entry].into()).unwrap(),
            commit: LogIndex::ZERO,
            round: Round(1),
        };
        Message {
            cluster: ClusterId(1),
            group: GroupId(0),
            from: NodeId(2),
            from_incarnation: Incarnation(1),
            to: NodeId(1),
            to_incarnation: None,
            rpc: Rpc::new(Term(1), Body::AppendEntries(append)).unwrap(),
        }
    }

    fn inbox(limits: QueueLimits) -> NodeInbox {
        let mailbox = Arc::new(Mailbox::new(limits));
        NodeInbox {
            mailbox,
            counters: Arc::default(),
            refusals: Arc::default(),
            snapshots: None,
            fingerprint: None,
            porter: Arc::default(),
        }
    }

    #[test]
    fn messages_that_do_not_fit_are_dropped_and_counted_until_the_driver_takes_the_queue() {
        let inbox = inbox(QueueLimits { inbox_messages_max: 3, ..QueueLimits::default() });
        inbox.deliver_all(vec![append(0); 5]);
        inbox.deliver(append(0));
        assert_eq!(inbox.counters.inbox_dropped.get(), 3);
        let arrivals = inbox.mailbox.take_now().expect("the mailbox has content");
        assert_eq!(arrivals.messages.len(), 3);
        assert!(inbox.mailbox.take_now().is_none());
        inbox.deliver(append(0));
        assert_eq!(inbox.counters.inbox_dropped.get(), 3);
        assert!(inbox.mailbox.take_now().is_some());
    }

    #[test]
    fn bytes_are_bounded_but_an_empty_queue_accepts_any_message() {
        let inbox_bytes_max = 2 * append(400).body().weight_bytes();
        let inbox = inbox(QueueLimits { inbox_bytes_max, ..QueueLimits::default() });
        inbox.deliver(append(5000));
        inbox.deliver(append(10));
        assert_eq!(inbox.counters.inbox_dropped.get(), 1);
        let arrivals = inbox.mailbox.take_now().expect("the mailbox has content");
        assert_eq!(arrivals.messages, [append(5000)]);
        inbox.deliver_all(vec![append(400), append(400), append(400)]);
        assert_eq!(inbox.counters.inbox_dropped.get(), 2);
    }

    #[test]
    fn a_peer_is_reported_unreachable_once_in_each_cycle() {
        let inbox = inbox(QueueLimits::default());
        for _ in 0..100 {
            inbox.peer_unreachable(NodeId(2));
        }
        let arrivals = inbox.mailbox.take_now().expect("the mailbox has content");
        assert_eq!(arrivals.unreachable, [NodeId(2)]);
    }

    #[test]
    fn a_refusal_by_a_peer_is_known_until_it_sends_a_message() {
        let inbox = inbox(QueueLimits::default());
        inbox.refused_by_peer(NodeId(2), PeerRefusal::NotAPeer, "removed");
        assert_eq!(inbox.refusals.current()[&NodeId(2)].reason, "removed");
        inbox.deliver(append(0));
        assert!(inbox.refusals.current().is_empty());
    }

    #[test]
    fn a_closed_mailbox_accepts_nothing() {
        let inbox = inbox(QueueLimits::default());
        drop(inbox.mailbox.close());
        inbox.deliver(append(0));
        inbox.peer_unreachable(NodeId(2));
        assert!(inbox.mailbox.take_now().is_none());
    }
}
