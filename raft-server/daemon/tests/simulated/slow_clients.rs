//! Clients that keep a part of a request to themselves, or do not read what they requested.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use quinn::{Connection, ConnectionError, TransportConfig};
use raft_core::NodeId;
use raft_server_client::Retry;
use raft_server_fixtures::raw_client::{HELLO, RawClient, frame};
use raft_server_protocol::commands::{Command, KeyRange, Op, Put, RangeRequest};
use raft_server_protocol::wire::{Consistency, Request, RequestBody, ServerHello};
use raft_testkit::node_swarm::{Conditions, LossyUdp, Shared};
use raft_transport_quic::CloseCode;
use raft_transport_quic::tls::{self, Protocol, SERVER_NAME};

use super::nodes::{Certificates, Nodes, client_address, client_ip};
use super::run::client;
use super::virtual_time::{in_virtual_time, pass};

const NODE: NodeId = NodeId(1);
const VALUE_BYTES: usize = 1 << 20;

fn put() -> Put {
    Put { key: "a".into(), value: vec![b'v'; VALUE_BYTES].into(), prev_kv: false }
}

/// Connects to a node after the hello exchange. The connection does not end by itself.
pub(super) async fn connect(network: &LossyUdp, certificates: &Certificates) -> RawClient {
    let ip = client_ip(9);
    let endpoint = network.at(ip).client_endpoint(SocketAddr::new(ip, 0)).unwrap();
    let mut config = tls::client_config(&certificates.client, Protocol::Client).unwrap();
    let mut transport = TransportConfig::default();
    transport.keep_alive_interval(Some(Duration::from_secs(1)));
    config.transport_config(Arc::new(transport));
    let connecting = endpoint.connect_with(config, client_address(NODE), SERVER_NAME).unwrap();
    let mut client = RawClient::on(connecting.await.unwrap()).await;
    client.send(&HELLO).await;
    let _: ServerHello = client.read().await;
    client
}

/// The connection is open until the given time has passed, and closed soon after.
async fn expect_closed_after(connection: &Connection, time: Duration) {
    const MARGIN: Duration = Duration::from_secs(2);
    pass(time - MARGIN).await;
    assert_eq!(connection.close_reason(), None);
    pass(2 * MARGIN).await;
    let Some(ConnectionError::ApplicationClosed(close)) = connection.close_reason() else {
        panic!("not closed by the node: {:?}", connection.close_reason());
    };
    assert_eq!(close.error_code, CloseCode::Overloaded.into(), "{close}");
}

/// Runs a test with three nodes on a good network.
fn with_nodes(test: impl AsyncFnOnce(&LossyUdp, &Certificates)) {
    let (certificates, stores) = (Certificates::new(), tempfile::tempdir().unwrap());
    in_virtual_time(0, async {
        let shared = Arc::new(Shared::new(0));
        let network = LossyUdp::new(Arc::clone(&shared), Conditions::GOOD);
        let nodes = Nodes::new(&shared, &network, &certificates, &stores, true);
        for node in nodes.ids() {
            nodes.start(node).await;
        }
        client(&network, &certificates, &[NODE], 1, Retry::WhenSafe).put(put()).await.unwrap();
        test(&network, &certificates).await;
        assert_eq!(shared.violation(), None);
    });
}

#[test]
fn large_request_that_does_not_arrive_ends_its_connection() {
    with_nodes(async |network, certificates| {
        let mut client = connect(network, certificates).await;
        let body = RequestBody::Command(Command::without_session(Op::Put(put())));
        client.send_bytes(&frame(&Request { id: 1, body })[..VALUE_BYTES / 2]).await;
        expect_closed_after(&client.connection, Duration::from_secs(60)).await;
    });
}

#[test]
fn client_that_reads_no_responses_loses_its_connection() {
    with_nodes(async |network, certificates| {
        let mut client = connect(network, certificates).await;
        for id in 1..=4 {
            let request = RangeRequest::new(KeyRange::all());
            let body = RequestBody::Range { request, consistency: Consistency::Serializable };
            client.send(&Request { id, body }).await;
        }
        expect_closed_after(&client.connection, Duration::from_secs(30)).await;
    });
}
