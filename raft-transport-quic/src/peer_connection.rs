//! A connection to a peer with its send queues.

use std::array;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};

use quinn::Connection;
use raft_core::ports::MembershipVersions;
use raft_core::{Incarnation, NodeId};
use tokio::sync::Semaphore;

use crate::close::CloseCode;
use crate::hello::Hello;
use crate::outgoing::Outgoing;
use crate::reads::Reads;
use crate::send_queue::{PushError, QueueLimits, SendQueue};
use crate::stream_kind::StreamKind;

/// The host messages to one peer that may wait for a stream.
const HOST_MESSAGES_MAX: usize = 64;

/// A connection to a peer on which the peer's hello has arrived.
#[derive(Debug)]
pub(crate) struct PeerConnection {
    pub(crate) quic: Connection,
    /// The node that dialled.
    pub(crate) dialled_by: NodeId,
    /// The peer's hello on this connection.
    pub(crate) hello: Hello,
    /// The protocol version that both sides use.
    pub(crate) version: u16,
    /// Limits the host messages that wait for a stream. It has no permits until the control stream is open.
    pub(crate) host_messages: Arc<Semaphore>,
    pub(crate) reads: Reads,
    queues: [SendQueue; StreamKind::ALL.len()],
    /// The kinds of streams that the peer has opened, one bit each.
    opened: AtomicU8,
}

impl PeerConnection {
    pub(crate) fn new(
        quic: Connection,
        dialled_by: NodeId,
        (hello, version): (Hello, u16),
        limits: QueueLimits,
    ) -> Self {
        let queues = array::from_fn(|_| SendQueue::new(limits));
        // The hello has arrived on the control stream.
        let opened = AtomicU8::new(bit(StreamKind::Control));
        let host_messages = Arc::new(Semaphore::new(0));
        let reads = Reads::default();
        Self { quic, dialled_by, hello, version, host_messages, reads, queues, opened }
    }

    /// Accepts host messages from now on. The control stream must be open: the peer expects the hello on the
    /// first stream.
    pub(crate) fn permit_host_messages(&self) {
        self.host_messages.add_permits(HOST_MESSAGES_MAX);
    }

    /// Adds a message to the queue of a stream.
    pub(crate) fn push(&self, kind: StreamKind, outgoing: Outgoing) -> Result<(), PushError> {
        self.queue(kind).push(outgoing)
    }

    /// Whether the connection is accepted although the peer is not in the set: it may have had a
    /// configuration that this node lacks when it connected.
    pub(crate) fn is_accepted_outsider(&self, ours: MembershipVersions) -> bool {
        ours.accepts_outsider(self.hello.claims.membership_version)
    }

    /// The code and the reason to close this connection with after a change of the peer set, which
    /// follows from the configurations `versions`; `None` if it may stay. A changed address is passed
    /// in `moved`, with its literal form if it has one.
    pub(crate) fn outdated(
        &self,
        admitted: Option<Incarnation>,
        versions: MembershipVersions,
        moved: Option<Option<SocketAddr>>,
    ) -> Option<(CloseCode, String)> {
        if let (Some(admitted), Some(found)) = (admitted, self.hello.claims.incarnation)
            && admitted != found
            && !versions.may_lack(self.hello.claims.membership_version)
        {
            let reason = format!(
                "the peer is admitted with incarnation {admitted}, and this is incarnation {found}"
            );
            return Some((CloseCode::WrongIncarnation, reason));
        }
        let remote = self.quic.remote_address();
        let stays = moved.is_none_or(|to| to.is_some_and(|to| is_same(to, remote)));
        (!stays).then(|| (CloseCode::Replaced, "the address of the peer has changed".to_owned()))
    }

    /// Closes the connection and drops the queued messages.
    pub(crate) fn close(&self, code: CloseCode, reason: &str) {
        self.quic.close(code.into(), reason.as_bytes());
        self.close_queues();
    }

    pub(crate) fn close_queues(&self) {
        for queue in &self.queues {
            queue.close();
        }
    }

    pub(crate) const fn queue(&self, kind: StreamKind) -> &SendQueue {
        &self.queues[kind as usize]
    }

    /// Records that the peer has opened a stream. Returns false if it is not the first of its kind.
    pub(crate) fn record_opened(&self, kind: StreamKind) -> bool {
        self.opened.fetch_or(bit(kind), Ordering::Relaxed) & bit(kind) == 0
    }
}

/// An IPv4 address has another form on a socket that is bound to an IPv6 address.
fn is_same(one: SocketAddr, other: SocketAddr) -> bool {
    (one.ip().to_canonical(), one.port()) == (other.ip().to_canonical(), other.port())
}

const fn bit(kind: StreamKind) -> u8 {
    1 << kind.tag()
}
