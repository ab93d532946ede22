//! Three nodes on a simulated network, and their clients.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use quinn::TransportConfig;
use raft_core::NodeId;
use raft_server_client::{Client, ClientConfig, Retry};
use raft_server_fixtures::raw_client::{HELLO, RawClient};
use raft_server_protocol::commands::Put;
use raft_server_protocol::wire::ServerHello;
use raft_server_service::service::Services;
use raft_testkit::node_swarm::{Conditions, LossyUdp, Shared};
use raft_transport_quic::tls::{self, Protocol, SERVER_NAME};
use tempfile::TempDir;
use tokio::time::timeout;

use super::nodes::{Certificates, NODES, Nodes, client_address, client_ip};
use super::virtual_time::in_virtual_time;

pub(super) struct Cluster {
    pub(super) shared: Arc<Shared>,
    pub(super) network: LossyUdp,
    certificates: Certificates,
    pub(super) nodes: Arc<Nodes>,
}

impl Cluster {
    /// Starts the founders. [`Nodes::new`] explains `stores` and `forwards`.
    pub(super) async fn start(
        shared: &Arc<Shared>,
        stores: &TempDir,
        conditions: Conditions,
        forwards: bool,
        configure: impl FnOnce(&mut Nodes),
    ) -> Self {
        let certificates = Certificates::new();
        let network = LossyUdp::new(Arc::clone(shared), conditions);
        let mut nodes = Nodes::new(shared, &network, &certificates, stores, forwards);
        configure(&mut nodes);
        for &node in &nodes.founders {
            nodes.start(node).await;
        }
        Self { shared: Arc::clone(shared), network, certificates, nodes: Arc::new(nodes) }
    }

    pub(super) fn leader(&self) -> NodeId {
        self.nodes.leader().unwrap().1
    }

    pub(super) fn follower(&self) -> NodeId {
        NodeId(self.leader().get() % NODES + 1)
    }

    /// The methods of etcd's API at a node.
    pub(super) async fn at(&self, node: NodeId) -> Services {
        self.nodes.call(node, async |it| it).await.unwrap()
    }

    pub(super) async fn at_leader(&self) -> Services {
        self.at(self.leader()).await
    }

    /// A client that connects to a node first.
    pub(super) fn client(&self, number: u8, node: NodeId) -> Client {
        self.client_with(number, &[node], Retry::ExactlyOnce)
    }

    /// A client that knows the addresses of some nodes.
    pub(super) fn client_with(&self, number: u8, nodes: &[NodeId], retry: Retry) -> Client {
        let endpoints = nodes.iter().map(|&node| client_address(node).to_string()).collect();
        let mut config = ClientConfig::new(endpoints, self.certificates.client.clone());
        config.network = self.network.at(client_ip(number));
        config.retry = retry;
        Client::new(config).unwrap()
    }

    /// Connects to a node, and exchanges hellos.
    pub(super) async fn raw_client(
        &self,
        number: u8,
        node: NodeId,
        transport: TransportConfig,
    ) -> RawClient {
        let ip = client_ip(number);
        let endpoint = self.network.at(ip).client_endpoint(SocketAddr::new(ip, 0)).unwrap();
        let mut config = tls::client_config(&self.certificates.client, Protocol::Client).unwrap();
        config.transport_config(Arc::new(transport));
        let connecting = endpoint.connect_with(config, client_address(node), SERVER_NAME).unwrap();
        let mut client = RawClient::on(connecting.await.unwrap()).await;
        client.send(&HELLO).await;
        let _: ServerHello = client.read().await;
        client
    }
}

/// Runs a test with three nodes whose store is upgraded, and a client.
pub(super) fn with_cluster(seed: u64, test: impl AsyncFnOnce(&Cluster, Client)) {
    with_quota(seed, None, test);
}

pub(super) fn with_quota(seed: u64, bytes: Option<u64>, test: impl AsyncFnOnce(&Cluster, Client)) {
    let configure = |nodes: &mut Nodes| nodes.services.quota_bytes = bytes;
    with_nodes(seed, configure, async move |cluster| {
        let client = cluster.client(9, NodeId(1));
        client.leases().await.unwrap();
        test(cluster, client).await;
    });
}

/// Runs a test with nodes that have just started, on a good network.
pub(super) fn with_nodes(
    seed: u64,
    configure: impl FnOnce(&mut Nodes),
    test: impl AsyncFnOnce(&Cluster),
) {
    let stores = tempfile::tempdir().unwrap();
    in_virtual_time(seed, async {
        let shared = Arc::new(Shared::new(seed));
        let cluster = Cluster::start(&shared, &stores, Conditions::GOOD, true, configure).await;
        timeout(Duration::from_secs(600), test(&cluster)).await.expect("the test ends");
        assert_eq!(shared.violation(), None);
    });
}

/// Leaves the settings of the nodes as the program has them.
pub(super) const fn defaults(_: &mut Nodes) {}

pub(super) fn put(key: &str, value: &str) -> Put {
    Put { key: key.to_owned().into(), value: value.to_owned().into(), prev_kv: false }
}
