//! Nodes and hosts of `over_quic`, on loopback.

#![allow(clippy::unwrap_used, reason = "tests")]

use std::fs;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use raft_core::ports::PeerAddress;
use raft_core::{ClusterId, GroupId, Membership, NodeId};
use raft_server::certificates::{node_files, write_cluster};
use raft_server::groups::{GroupHost, Start};
use raft_server::typed::{InMemory, TypedHandle, TypedMachine};
use raft_server::{NewCluster, Node, NodeBuilder, NodeHandle, QuicOptions, StartError};
use raft_transport_quic::tls::TlsFiles;
use tempfile::TempDir;

use crate::process::poll::until;

/// Only a test that fails waits so long.
const WAIT_MAX: Duration = Duration::from_secs(30);
const ANY_PORT: SocketAddr =
    SocketAddr::new(std::net::IpAddr::V4(std::net::Ipv4Addr::LOCALHOST), 0);

#[derive(Default, serde::Serialize, serde::Deserialize)]
struct Sum(u64);

impl TypedMachine for Sum {
    type Command = u64;
    type Output = u64;
    type Query = ();
    type Answer = u64;

    fn execute(&mut self, number: u64) -> u64 {
        self.0 += number;
        self.0
    }

    fn answer(&self, (): ()) -> u64 {
        self.0
    }
}

/// The directories and certificates of three nodes, with an authority of its own.
struct Site(TempDir);

impl Site {
    fn new() -> Self {
        let directory = tempfile::tempdir().unwrap();
        write_cluster(&directory, ClusterId(1), [1, 2, 3].map(NodeId)).unwrap();
        Self(directory)
    }

    fn data(&self, node: u64) -> PathBuf {
        self.0.path().join(node.to_string())
    }

    fn tls(&self, node: u64) -> TlsFiles {
        node_files(&self.0, NodeId(node))
    }

    fn builder(&self, node: u64, options: QuicOptions) -> NodeBuilder {
        Node::over_quic_with(&self.data(node), &self.tls(node), ANY_PORT, Node::settings(), options)
            .unwrap()
    }

    /// Node 1 as the only founder.
    fn founder(&self) -> NodeBuilder {
        let cluster = NewCluster::empty(Membership::of_voters([NodeId(1)]));
        self.builder(1, QuicOptions::default()).create_cluster(cluster)
    }

    /// Node 2 gets the certificate and the authority of another site.
    fn renew_from(&self, other: &Self) {
        let (from, to) = (other.tls(2), self.tls(2));
        for (from, to) in [(from.ca, to.ca), (from.certificate, to.certificate), (from.key, to.key)]
        {
            fs::copy(from, to).unwrap();
        }
    }
}

async fn start(builder: NodeBuilder) -> NodeHandle {
    builder.state_machine(InMemory(Sum(0))).start().await.unwrap()
}

fn peer(node: &NodeHandle) -> PeerAddress {
    PeerAddress::new(node.identity().node, node.local_address().unwrap().to_string())
}

async fn write(node: &NodeHandle) -> u64 {
    TypedHandle::<Sum>::new(node.clone()).time_max(WAIT_MAX).propose(&1).await.unwrap()
}

async fn until_explained(part: &str, explain: impl AsyncFn() -> String) {
    let is_explained = async || explain().await.contains(part).then_some(());
    until(is_explained, || format!("no explanation has `{part}`")).await;
}

#[tokio::test]
async fn later_members_that_have_moved_find_each_other_without_the_founder() {
    let site = Site::new();
    let one = start(site.founder()).await;
    let mut nodes = Vec::new();
    for node in [2, 3] {
        let joining =
            start(site.builder(node, QuicOptions::default()).peers(vec![peer(&one)])).await;
        assert!(joining.exclusion().is_some(), "it has not created a cluster");
        one.add_member(peer(&joining), WAIT_MAX).await.unwrap();
        nodes.push(joining);
    }
    for node in &nodes {
        write(node).await;
    }
    for node in nodes.iter().chain([&one]) {
        node.shutdown().await;
    }
    let two = start(site.builder(2, QuicOptions::default())).await;
    let _three = start(site.builder(3, QuicOptions::default()).peers(vec![peer(&two)])).await;
    assert_eq!(write(&two).await, 3);
}

/// As before its volume is mounted. No other member runs, so none could tell it that it had data.
#[tokio::test]
async fn only_founder_serves_nothing_from_an_empty_directory() {
    let site = Site::new();
    let founder = start(site.founder()).await;
    write(&founder).await;
    founder.shutdown().await;
    fs::rename(site.data(1), site.data(9)).unwrap();

    let peers = vec![PeerAddress::new(NodeId(1), "")];
    let empty = start(site.builder(1, QuicOptions::default()).peers(peers)).await;
    empty.campaign().await;
    assert_eq!(empty.membership().borrow().membership.size(), 0);
    let sum = TypedHandle::<Sum>::new(empty).time_max(Duration::from_millis(100));
    assert!(sum.read(&()).await.is_err());
}

#[tokio::test]
async fn refused_certificate_is_explained_until_its_files_are_replaced() {
    let (site, other) = (Site::new(), Site::new());
    let one = start(site.founder()).await;
    let two = start(other.builder(2, QuicOptions::default()).peers(vec![peer(&one)])).await;
    until_explained("certificate", async || two.explain().await.to_string()).await;
    other.renew_from(&site);
    one.add_member(peer(&two), WAIT_MAX).await.unwrap();
}

#[tokio::test]
async fn options_reach_the_snapshots_and_the_transport() {
    let site = Site::new();
    let full = QuicOptions::default().reserve_bytes(u64::MAX);
    let node = start(site.builder(1, full).bootstrap(Membership::of_voters([NodeId(1)]))).await;
    write(&node).await;
    let refused = node.compact().await.unwrap_err().to_string();
    assert!(refused.contains("reserve"), "{refused}");

    let invalid = QuicOptions::default().transport(|quic| quic.frame_bytes_max = 1);
    let failed = site.builder(2, invalid).state_machine(InMemory(Sum(0))).start().await;
    assert!(matches!(failed, Err(StartError::Transport(_))), "{failed:?}");
    let missing = QuicOptions::default().revocation_lists(site.data(9));
    let failed =
        Node::over_quic_with(&site.data(3), &site.tls(3), ANY_PORT, Node::settings(), missing);
    assert!(failed.unwrap_err().to_string().contains(site.data(9).to_str().unwrap()));
}

#[tokio::test]
async fn host_explains_and_reloads_its_certificate_and_keeps_its_reserve() {
    let (site, other) = (Site::new(), Site::new());
    let full = QuicOptions::default().reserve_bytes(u64::MAX);
    let one = GroupHost::over_quic_with(&site.data(1), &site.tls(1), ANY_PORT, full).unwrap();
    // Only the snapshots keep that reserve: the log would refuse the write.
    let one = one.reserve_bytes(0).snapshot_options(|options| options).start().await.unwrap();
    let two = GroupHost::over_quic(&other.data(2), &other.tls(2), ANY_PORT).unwrap();
    let (hosts, voters) = ([one, two.start().await.unwrap()], [1, 2].map(NodeId));
    let address = |host: &GroupHost| host.local_address().unwrap().to_string();
    let peers = hosts.iter().zip(voters).map(|(host, node)| PeerAddress::new(node, address(host)));
    let mut members = Vec::new();
    for host in &hosts {
        host.set_peers(peers.clone().collect());
        let start = Start::empty(Membership::of_voters(voters));
        members.push(host.create(GroupId(1), start, InMemory(Sum(0))).await.unwrap());
    }
    until_explained("certificate", async || hosts[0].explain().to_string()).await;
    until_explained("certificate", async || members[1].explain().await.to_string()).await;
    other.renew_from(&site);
    write(&members[0]).await;
    let refused = members[0].compact().await.unwrap_err().to_string();
    assert!(refused.contains("reserve"), "{refused}");
    for host in hosts {
        host.shutdown().await;
    }
}

/// An engine creates its files there, with any mode.
#[tokio::test]
async fn directories_of_a_node_and_a_host_are_closed_to_other_users() {
    use std::os::unix::fs::PermissionsExt;

    let site = Site::new();
    for node in [1, 2] {
        fs::create_dir(site.data(node)).unwrap();
        fs::set_permissions(site.data(node), PermissionsExt::from_mode(0o755)).unwrap();
    }
    drop(site.builder(1, QuicOptions::default()));
    GroupHost::over_quic_with(&site.data(2), &site.tls(2), ANY_PORT, QuicOptions::default())
        .unwrap();
    for node in [1, 2] {
        assert_eq!(site.data(node).metadata().unwrap().permissions().mode() & 0o777, 0o700);
    }
}
