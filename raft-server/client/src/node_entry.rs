//! A node as the client knows it: its address, its connection, and its recent failures.

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use raft_core::NodeId;
use tokio::sync::watch::error::SendError;
use tokio::sync::watch::{self};
use tokio::time::Instant;

use crate::connection::NodeConnection;
use crate::dial::{DialError, Dialler};
use crate::local_ports::CLOSED;

/// The name by which log filters select this file.
const TARGET: &str = "raft_server::kv::client::node_entry";

/// How long other nodes are preferred to a node that failed, at first and at most. `AVOID_MIN` is
/// also the least interval between two attempts to connect to a node.
const AVOID_MIN: Duration = Duration::from_millis(100);
const AVOID_MAX: Duration = Duration::from_secs(2);

/// A node, or an address at which one is expected.
#[derive(Debug)]
pub(crate) struct NodeEntry {
    pub(crate) address: String,
    /// The other one of two addresses that members report, since the node has moved.
    other: Option<OtherAddress>,
    /// Whether the address is one of the configuration. Such an entry keeps it.
    pub(crate) is_endpoint: bool,
    pub(crate) node: Option<NodeId>,
    pub(crate) connection: ConnectionState,
    pub(crate) failures: u32,
    pub(crate) avoid_until: Option<Instant>,
    /// When the latest attempt to connect began.
    pub(crate) dialled_at: Option<Instant>,
    /// When a connection is to be established that no request waits for.
    pub(crate) dial_at: Option<Instant>,
    pub(crate) permanent_failure: Option<String>,
}

#[derive(Debug)]
struct OtherAddress {
    address: String,
    permanent_failure: Option<String>,
}

#[derive(Debug)]
pub(crate) enum ConnectionState {
    Disconnected,
    Connecting(watch::Receiver<Option<Dialled>>),
    Connected(Arc<NodeConnection>),
}

pub(crate) type Dialled = Result<Arc<NodeConnection>, DialError>;

impl NodeEntry {
    /// An address of the configuration.
    pub(crate) const fn endpoint(address: String) -> Self {
        Self {
            address,
            other: None,
            is_endpoint: true,
            node: None,
            connection: ConnectionState::Disconnected,
            failures: 0,
            avoid_until: None,
            dialled_at: None,
            dial_at: None,
            permanent_failure: None,
        }
    }

    /// A node at the address that a member reports.
    pub(crate) fn member(node: NodeId, address: String) -> Self {
        Self { is_endpoint: false, node: Some(node), ..Self::endpoint(address) }
    }

    /// Whether this is the entry for a node that is reported at an address. Another node may have taken the
    /// earlier address of one that has moved.
    pub(crate) fn may_reach(&self, node: NodeId, address: &str) -> bool {
        let is_other = |other: &OtherAddress| other.address == address;
        self.address == address
            || (self.node == Some(node) && self.other.as_ref().is_some_and(is_other))
    }

    /// Whether a connection of this entry goes to that address for certain.
    pub(crate) fn is_only_at(&self, address: &str) -> bool {
        self.address == address && self.other.is_none()
    }

    /// Records that a member reports another address. A connection to the earlier one stays.
    pub(crate) fn moved_to(&mut self, address: String) {
        if matches!(self.connection, ConnectionState::Connecting(_)) {
            // If the attempt in progress fails, the next one is at the new address.
            self.other = Some(OtherAddress { address, permanent_failure: None });
            return;
        }
        self.other = Some(OtherAddress {
            address: std::mem::replace(&mut self.address, address),
            permanent_failure: self.permanent_failure.take(),
        });
        if self.is_disconnected() {
            self.dialled_at = None;
            self.succeeded();
        }
    }

    /// Begins an attempt to connect. The receiver holds the result once the attempt has ended.
    pub(crate) fn dial(
        &mut self,
        dialler: &Arc<Dialler>,
        now: Instant,
    ) -> watch::Receiver<Option<Dialled>> {
        let (done, dialling) = watch::channel(None);
        let (dialler, address) = (Arc::clone(dialler), self.address.clone());
        tokio::spawn(async move {
            tracing::debug!(target: TARGET, address, "connecting");
            let dialled = tokio::select! {
                dialled = dialler.dial(&address) => dialled,
                () = done.closed() => return,
            };
            match &dialled {
                Ok(_) => tracing::debug!(target: TARGET, address, "connected"),
                Err(error) => {
                    tracing::debug!(target: TARGET, address, reason = error.reason, "not connected")
                }
            }
            // Without a receiver the client is dropped, and the tasks of the connection would keep
            // it open.
            let is_connected = dialled.is_ok();
            match done.send(Some(dialled)) {
                Ok(()) if is_connected => dialler.notify_connected(),
                Err(SendError(Some(Ok(connection)))) => connection.close(CLOSED),
                Ok(()) | Err(SendError(_)) => {}
            }
        });
        self.connection = ConnectionState::Connecting(dialling.clone());
        self.dialled_at = Some(now);
        self.dial_at = None;
        dialling
    }

    /// Records a new connection.
    pub(crate) fn connected(&mut self, connection: Arc<NodeConnection>) {
        let hello = connection.server_hello();
        self.node = Some(hello.node);
        if hello.members.iter().any(|(node, at)| *node == hello.node && *at == self.address) {
            self.other = None;
        }
        self.permanent_failure = None;
        self.avoid_until = None;
        self.connection = ConnectionState::Connected(connection);
    }

    /// Records that an attempt to connect did not succeed. The next one is at the other address, if there is one.
    /// The failure is permanent if those at both addresses are.
    pub(crate) fn not_connected(&mut self, error: DialError, now: Instant) {
        self.connection = ConnectionState::Disconnected;
        let failure = error.permanent.then_some(error.reason);
        if let Some(other) = &mut self.other {
            std::mem::swap(&mut self.address, &mut other.address);
            let earlier = std::mem::replace(&mut other.permanent_failure, failure.clone());
            self.permanent_failure = earlier.and(failure);
        } else {
            self.permanent_failure = failure;
        }
        self.failed(now);
    }

    /// Ends the requests on the connection, which is closed with the local port. The future, if there is a
    /// connection or an attempt, ends once the node was sent the close.
    pub(crate) fn close_with_port(&self) -> Option<BoxFuture<'static, ()>> {
        // The task of a connection sends the close before it reports the end.
        match &self.connection {
            ConnectionState::Connected(connection) => {
                connection.lose(CLOSED.to_owned());
                let quic = connection.quic().clone();
                Some(async move { quic.closed().map(drop).await }.boxed())
            }
            ConnectionState::Connecting(dialling) => {
                let mut dialling = dialling.clone();
                let ended = async move {
                    let dialled = dialling.wait_for(Option::is_some).await.ok()?.clone();
                    // The attempt may have succeeded just before the port was closed.
                    Some(dialled?.ok()?.quic().closed().await)
                };
                Some(ended.map(drop).boxed())
            }
            ConnectionState::Disconnected => None,
        }
    }

    /// Whether there is a connection whose node responds.
    pub(crate) fn is_connected(&self) -> bool {
        match &self.connection {
            ConnectionState::Connected(connection) => connection.is_responsive(),
            ConnectionState::Connecting(_) | ConnectionState::Disconnected => false,
        }
    }

    /// Whether there is neither a connection nor an attempt in progress.
    pub(crate) fn is_disconnected(&self) -> bool {
        match &self.connection {
            ConnectionState::Connected(connection) => !connection.is_open(),
            ConnectionState::Connecting(_) => false,
            ConnectionState::Disconnected => true,
        }
    }

    /// Whether there is no connection, no attempt in progress, and none has begun within
    /// [`AVOID_MIN`].
    pub(crate) fn may_dial(&self, now: Instant) -> bool {
        self.is_disconnected()
            && self.dialled_at.is_none_or(|at| now.duration_since(at) >= AVOID_MIN)
    }

    /// Records a failure. A failure that several callers observe counts once.
    pub(crate) fn failed(&mut self, now: Instant) {
        if self.is_avoided(now) {
            return;
        }
        let wait = AVOID_MIN.saturating_mul(1 << self.failures.min(5)).min(AVOID_MAX);
        self.failures = self.failures.saturating_add(1);
        self.avoid_until = Some(now + wait.mul_f64(0.75 + fastrand::f64() / 2.0));
    }

    pub(crate) fn is_avoided(&self, now: Instant) -> bool {
        self.avoid_until.is_some_and(|until| now < until)
    }

    pub(crate) const fn succeeded(&mut self) {
        self.failures = 0;
        self.avoid_until = None;
    }
}

#[cfg(test)]
mod tests {
    use super::super::dial::tests::{accept_one, node_and_dialler};
    use super::*;

    #[test]
    fn node_is_avoided_for_longer_after_each_failure() {
        let mut entry = NodeEntry::endpoint(String::new());
        let mut now = Instant::now();
        for millis in [100, 200, 400, 800, 1_600, 2_000, 2_000] {
            entry.failed(now);
            let until = entry.avoid_until.unwrap();
            let (wait, took) = (Duration::from_millis(millis), until - now);
            assert!(took >= wait * 3 / 4 && took <= wait * 5 / 4, "{took:?}, {wait:?}");
            let last = until - Duration::from_nanos(1);
            assert!(entry.is_avoided(last) && !entry.is_avoided(until));
            // Another caller notices the same failure.
            entry.failed(last);
            assert_eq!(entry.avoid_until, Some(until));
            now = until;
        }
        entry.succeeded();
        assert!(!entry.is_avoided(now));
        entry.failed(now);
        assert!(entry.avoid_until.unwrap() - now <= AVOID_MIN * 5 / 4);
    }

    #[test]
    fn attempts_to_connect_have_a_least_interval() {
        let mut entry = NodeEntry::endpoint(String::new());
        let now = Instant::now();
        assert!(entry.may_dial(now));
        entry.dialled_at = Some(now);
        let next = now + AVOID_MIN;
        assert!(!entry.may_dial(next - Duration::from_nanos(1)) && entry.may_dial(next));
    }

    /// The member that reports the new address may be ahead of the node or behind it.
    #[test]
    fn node_that_has_moved_is_tried_at_both_addresses() {
        let mut entry = NodeEntry::member(NodeId(1), "old:1".to_owned());
        let mut now = Instant::now();
        entry.failed(now);
        entry.moved_to("new:1".to_owned());
        assert!(!entry.is_avoided(now) && entry.may_dial(now));
        assert!(["old:1", "new:1"].iter().all(|address| entry.may_reach(NodeId(1), address)));
        for next in ["old:1", "new:1"] {
            entry.not_connected(DialError::interrupted(), now);
            assert_eq!(entry.address, next);
            now += AVOID_MAX * 2;
        }
    }

    /// A call ends at once if no node can be reached, for example because the certificate is refused.
    #[test]
    fn failure_of_a_node_that_has_moved_is_permanent_if_it_is_at_both_addresses() {
        let mut entry = NodeEntry::member(NodeId(1), "old:1".to_owned());
        entry.moved_to("new:1".to_owned());
        let mut fail = |permanent| {
            let error = DialError { reason: "refused".to_owned(), permanent };
            entry.not_connected(error, Instant::now());
            entry.permanent_failure.is_some()
        };
        assert_eq!(
            [true, true, false, true, true].map(&mut fail),
            [false, true, false, false, true]
        );
    }

    /// A program may end right after it has closed its client.
    #[tokio::test]
    async fn close_waits_for_a_connection_that_is_established_at_the_same_time() {
        let (endpoint, dialler) = node_and_dialler();
        let address = endpoint.local_addr().unwrap().to_string();
        let node = tokio::spawn(accept_one(endpoint));
        let connection = dialler.dial(&address).await.unwrap();
        let (_done, dialling) = watch::channel(Some(Ok(Arc::clone(&connection))));
        let mut entry = NodeEntry::endpoint(address);
        entry.connection = ConnectionState::Connecting(dialling);
        let mut closed = entry.close_with_port().unwrap();
        assert_eq!((&mut closed).now_or_never(), None, "the connection is open");
        dialler.close();
        closed.await;
        node.await.unwrap();
    }
}
