//! The key of a removed node opens no connection to the members, whatever its holder states, and no client port.

use std::net::Ipv4Addr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use raft_core::ports::{Inbox, PeerAddress, PeerRefusal, Transport};
use raft_core::{Incarnation, LogIndex, Message, NodeId};
use raft_server::kv::client::{Client, ClientConfig};
use raft_server::kv::protocol::WatchRequest;
use raft_server::kv::state_machine::KeyRange;
use raft_transport_quic::tls::TlsIdentity;
use raft_transport_quic::{QuicConfig, QuicTransport};

use super::cluster::Cluster;
use super::keys::put_of;
use super::poll::{PATIENCE, until, until_true};
use super::program::{Finished, finish};

/// Records the refusals by the members.
#[derive(Default)]
struct Refusals(Mutex<Vec<(NodeId, PeerRefusal)>>);

impl Inbox for Refusals {
    raft_core::without! {
        deliver_from_host bootstrap_fingerprint introduction deliver_introduction
    }

    fn deliver(&self, _message: Message) {}

    fn peer_unreachable(&self, _peer: NodeId) {}

    fn refused_by_peer(&self, peer: NodeId, refusal: PeerRefusal, _reason: &str) {
        self.0.lock().expect("no panic under this lock").push((peer, refusal));
    }
}

/// The holder of the key states a later configuration than every member has, as a leader that they do
/// not know would.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn key_of_a_removed_node_opens_no_connection_to_the_members() {
    const REMOVED: u64 = 3;
    let mut cluster = Cluster::started(3);
    let client = cluster.client();
    cluster.leader(&client).await;
    let incarnation = cluster.identity(REMOVED).incarnation;
    tokio::task::block_in_place(|| {
        cluster.succeed(&["members", "remove", &REMOVED.to_string()]);
        cluster.kill(REMOVED);
    });
    let tls = TlsIdentity::load(&cluster.tls_files("node-3")).unwrap();
    let refusals = Arc::<Refusals>::default();
    let listen = (Ipv4Addr::LOCALHOST, 0).into();
    let mut config = QuicConfig::new(cluster.id(), NodeId(REMOVED), listen, tls);
    config.incarnation = Some(Incarnation(incarnation.get() + 1));
    let transport = QuicTransport::start(config, Arc::clone(&refusals) as Arc<dyn Inbox>).unwrap();
    let members =
        [1, 2].map(|node| PeerAddress::new(NodeId(node), cluster.ports(node).peer.to_string()));
    transport.set_peers(&members, Some(LogIndex(u64::MAX)));
    for member in [1, 2].map(NodeId) {
        until(
            async || {
                let refusals = refusals.0.lock().expect("no panic under this lock");
                refusals.contains(&(member, PeerRefusal::NotAPeer)).then_some(())
            },
            || format!("node {member} does not refuse the removed node: {:?}", transport.status()),
        )
        .await;
    }
    assert!(transport.status().iter().all(|peer| !peer.connected), "{:?}", transport.status());
    transport.shutdown().await;
    tokio::task::block_in_place(|| cluster.stop());
}

/// Runs a command with the certificate of `holder` at the port of one node.
fn run_as(cluster: &Cluster, holder: u64, at: u64, line: &str) -> Finished {
    let files = cluster.tls_files(&format!("node-{holder}"));
    let mut command = cluster.command(&Vec::from_iter(line.split(' ')));
    command.args(["--endpoints", &cluster.endpoint(at), "--timeout", "20"]);
    finish(command.arg("--cert").arg(files.certificate).arg("--key").arg(files.key))
}

/// In Kubernetes every command runs with the certificate of a pod.
#[test]
fn certificate_of_a_node_opens_the_client_ports_from_its_addition_to_its_removal() {
    let mut cluster = Cluster::three_started_of(4);
    cluster.elected();
    let is_refused = |cluster: &Cluster, at| {
        run_as(cluster, 4, at, "explain")
            .printed()
            .contains("node 4 is not a member: it was removed")
    };
    assert!(is_refused(&cluster, 1));
    cluster.start_with(4, false);
    for holder in [1, 4] {
        run_as(&cluster, holder, 4, "log-level").success();
    }
    run_as(&cluster, 1, 1, &format!("members add {} --promote --wait 20", cluster.member(4)))
        .success();
    cluster.until_settled(1..=4);
    run_as(&cluster, 4, 2, "put key value").success();
    finish(&mut cluster.command_on(4, &["may-stop", "--wait", "20"])).success();

    run_as(&cluster, 4, 1, "members remove 4").success();
    for at in 1..=4 {
        until_true(|| is_refused(&cluster, at), || cluster.log(at));
    }
    run_as(&cluster, 4, 1, "get key").expect_error(4, &["node 4 is not a member"]);
    cluster.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn open_watch_of_a_removed_node_gets_no_later_write() {
    let mut cluster = Cluster::started(3);
    let client = cluster.client();
    cluster.leader(&client).await;
    let tls = TlsIdentity::load(&cluster.tls_files("node-3")).unwrap();
    let mut config = ClientConfig::new(vec![cluster.endpoint(1)], tls);
    config.timeout = Duration::from_secs(2);
    let removed = Client::new(config).unwrap();
    let mut watch = until(
        async || removed.watch(WatchRequest::new(KeyRange::all())).await.ok(),
        || cluster.log(1),
    )
    .await;
    tokio::task::block_in_place(|| {
        cluster.succeed(&["members", "remove", "3"]);
        cluster.kill(3);
    });
    client.put(put_of("secret", "value")).await.unwrap();
    tokio::time::timeout(PATIENCE, watch.next()).await.unwrap().unwrap_err();
    tokio::task::block_in_place(|| cluster.stop());
}

/// A member that was down while all others were replaced knows none of them, the leader included.
#[test]
fn member_that_knows_no_other_member_any_more_is_repaired() {
    let mut cluster = Cluster::three_started_of(5);
    cluster.elected();
    cluster.kill(3);
    for (old, new) in [(1, 4), (2, 5)] {
        cluster.list_members(new, &[old, new]);
        cluster.start_with(new, false);
        let member = cluster.member(new);
        cluster.succeed(&["members", "add", &member, "--promote", "--wait", "20"]);
        cluster.succeed(&["members", "remove", &old.to_string()]);
        cluster.kill(old);
    }
    cluster.succeed(&["put", "key", "value"]);
    cluster.start(3);
    cluster.until_status(3, |status| matches!(status.leader, Some(NodeId(4 | 5))));
    cluster.stop();
}
