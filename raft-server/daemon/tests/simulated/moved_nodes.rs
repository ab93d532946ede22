//! Nodes that get other addresses.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use raft_core::NodeId;
use raft_server_client::Retry;
use raft_server_fixtures::fake_node::FakeNode;
use raft_server_fixtures::setup::{client, range, range_result};
use raft_server_fixtures::tls::Issuer;
use raft_server_protocol::commands::Revision;
use raft_testkit::node_swarm::{Conditions, LossyUdp, Shared};

use super::nodes::{client_address, client_ip};
use super::virtual_time::{in_virtual_time, pass};

/// Serves reads on one connection. Each result has the id of the node as its revision.
async fn serve(node: FakeNode, id: u64, members: [(NodeId, String); 2]) {
    let mut connection = node.accept().await;
    connection.members = members.to_vec();
    while let Some(request) = connection.next_request().await {
        connection.respond(request.id, range_result(id)).await;
    }
}

/// As after `members update` of every member: no node is at an address of the client's configuration. The client
/// was connected to the node that moves last.
#[test]
fn client_follows_nodes_that_have_all_moved() {
    in_virtual_time(0, async {
        let network = LossyUdp::new(Arc::new(Shared::new(0)), Conditions::GOOD);
        let issuer = Issuer::new();
        let [first, second, new] = [1, 2, 22].map(|number| client_address(NodeId(number)));
        let node = |id, at: SocketAddr| FakeNode::at(&network.at(at.ip()), at, &issuer, id);
        let (last, moved) = (node(1, first), node(2, new));
        let client = client(&issuer, &[&last], Retry::WhenSafe, |config| {
            config.endpoints.push(second.to_string());
            config.network = network.at(client_ip(1));
        });
        let members = [(NodeId(1), first.to_string()), (NodeId(2), new.to_string())];
        let serving = tokio::spawn(serve(last, 1, members.clone()));
        tokio::spawn(serve(moved, 2, members));
        assert_eq!(range(&client).await.unwrap(), Revision(1));
        pass(Duration::from_secs(30)).await;
        network.leave(first.ip());
        serving.abort();
        assert_eq!(range(&client).await.unwrap(), Revision(2));
    });
}
