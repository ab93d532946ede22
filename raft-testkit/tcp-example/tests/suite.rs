//! The groups of the transport suite that the example passes.

use std::collections::BTreeMap;
use std::net::TcpListener;
use std::sync::Arc;
use std::time::{Duration, Instant};

use raft_core::ports::{Inbox, PeerAddress};
use raft_core::{ClusterId, NodeId};
use raft_testkit::suite::transport::{TestNode, TransportFactory};
use tcp_example::TcpTransport;

/// Starts nodes on the loopback interface.
pub(crate) struct Loopback {
    /// They stay while their nodes are stopped, so that no other test gets the ports.
    listeners: BTreeMap<NodeId, TcpListener>,
    made: Instant,
}

impl Loopback {
    pub(crate) fn new() -> Self {
        Self { listeners: BTreeMap::new(), made: Instant::now() }
    }

    pub(crate) fn listener(&mut self, node: NodeId) -> TcpListener {
        let bind = || TcpListener::bind("127.0.0.1:0").expect("a port is free");
        self.listeners.entry(node).or_insert_with(bind).try_clone().expect("a descriptor is free")
    }
}

impl TransportFactory for Loopback {
    type Transport = TcpTransport;

    const CLUSTER: ClusterId = ClusterId(1);

    fn start(&mut self, node: TestNode, inbox: Arc<dyn Inbox>) -> Arc<TcpTransport> {
        let listener = self.listener(node.node);
        Arc::new(TcpTransport::start(Self::CLUSTER, node.node, listener, inbox).expect("it starts"))
    }

    fn address(&mut self, node: NodeId) -> PeerAddress {
        PeerAddress::new(node, self.listener(node).local_addr().expect("it is bound").to_string())
    }

    fn move_to_new_address(&mut self, node: NodeId) {
        self.listeners.remove(&node);
    }

    fn now(&mut self) -> Duration {
        self.made.elapsed()
    }
}

raft_testkit::transport_suite!(Loopback::new(); messages, peers, host_messages, snapshots, bootstrap);
