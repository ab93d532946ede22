//! Real nodes in this process, with their client ports on loopback.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use raft_core::{MemberInfo, Membership, NodeId, RoleKind};
use raft_server_client::{Client, ClientConfig, Error, Retry};
use raft_server_daemon::{Data, Server, start};
use raft_server_fixtures::raw_client::RawClient;
use raft_server_fixtures::setup::{StoppedOnDrop, WAIT_MAX, until_true, within};
use raft_server_fixtures::tls::Issuer;
use raft_server_node::Node;
use raft_server_protocol::commands::{
    Command, DeleteRange, KeyRange, Op, Put, RangeRequest, Revision, Txn, TxnOp, TxnOpResult,
};
use raft_server_protocol::space::{SpaceLevel, SpaceMonitor};
use raft_server_protocol::wire::{
    Consistency, LeaderHint, Refusal, Request, RequestBody, Response, ResponseBody, Role,
};
use raft_server_service::native_port::{ClientApi, ClientApiConfig, MemberAddresses};
use raft_server_store::{KvOptions, KvStateMachine};
use raft_storage::MemLogStore;
use raft_transport_mem::Hub;
use tempfile::TempDir;

use super::start::{INCARNATION, config, environment, identity};

const NODES: u64 = 3;
/// The most connections of a node in these tests.
pub(crate) const CONNECTIONS_MAX: usize = 16;
const KV: KvOptions = KvOptions { block_cache_bytes: 1 << 20, write_buffer_bytes: 1 << 20 };

pub(crate) struct Member {
    pub(crate) api: ClientApi,
    pub(crate) node: StoppedOnDrop,
    disk: Disk,
    _data: TempDir,
}

/// The disk of a member; the test sets its free space.
struct Disk {
    free_bytes: Arc<AtomicU64>,
    monitor: Arc<SpaceMonitor>,
}

impl Disk {
    const RESERVE_BYTES: u64 = 1_000;

    fn with_space() -> Self {
        let free_bytes = Arc::new(AtomicU64::new(u64::MAX));
        let source = Arc::clone(&free_bytes);
        let monitor =
            SpaceMonitor::new(Self::RESERVE_BYTES, move || Ok(source.load(Ordering::Relaxed)));
        Self { free_bytes, monitor: Arc::new(monitor) }
    }

    fn set_free_bytes(&self, bytes: u64) {
        self.free_bytes.store(bytes, Ordering::Relaxed);
        self.monitor.sample().unwrap();
    }
}

pub(crate) struct Cluster {
    pub(crate) issuer: Issuer,
    pub(crate) hub: Hub,
    pub(crate) members: Vec<Member>,
}

impl Cluster {
    /// Three nodes of which the first leads. Elections happen only when a test starts one.
    pub(crate) async fn led() -> Self {
        Self::led_with(|_| {}).await
    }

    /// The same with other settings of their client ports.
    pub(crate) async fn led_with(
        configure: impl Fn(&mut ClientApiConfig) + Clone + Send + 'static,
    ) -> Self {
        Self::led_with_timeout(Duration::from_secs(600), configure).await
    }

    /// Three nodes of which the first leads until it is deposed or fails.
    pub(crate) async fn led_with_elections() -> Self {
        Self::led_with_timeout(Duration::from_millis(500), |_| {}).await
    }

    pub(crate) async fn led_with_timeout(
        election_timeout_min: Duration,
        configure: impl Fn(&mut ClientApiConfig) + Clone + Send + 'static,
    ) -> Self {
        let issuer = Issuer::new();
        let hub = Hub::new();
        let mut members = Vec::new();
        for node in 1..=NODES {
            members
                .push(member(&issuer, &hub, node, election_timeout_min, configure.clone()).await);
        }
        let addresses = |(node, member): (u64, &Member)| {
            let client = member.api.address().to_string();
            (NodeId(node), MemberAddresses { peer: format!("peer{node}:1"), client })
        };
        let addresses: BTreeMap<_, _> = (1..).zip(&members).map(addresses).collect();
        for member in &members {
            member.api.set_members(addresses.clone());
        }
        let cluster = Self { issuer, hub, members };
        cluster.elect(1).await;
        // The leader appends the identity of the history by itself, which must precede the steps of a test.
        let mut history = cluster.members[0].node.history();
        within(history.wait_for(|it| it.id.is_some())).await.unwrap();
        cluster
    }

    /// Clients can reach this node only: the others have addresses at which nothing listens.
    pub(crate) fn is_reachable_at(&self, node: u64) {
        let addresses = |other| {
            let client = if other == node {
                self.address(usize::try_from(node).unwrap())
            } else {
                format!("127.0.0.1:{other}")
            };
            (NodeId(other), MemberAddresses { peer: format!("peer{other}:1"), client })
        };
        for member in &self.members {
            member.api.set_members((1..=NODES).map(addresses).collect());
        }
    }

    /// Makes a node the leader. Its log must be as up to date as those of a quorum.
    pub(crate) async fn elect(&self, node: usize) {
        let handle = &self.members[node - 1].node;
        let mut leadership = handle.subscribe();
        handle.campaign().await;
        // With a short election timeout, another node may have won.
        let to = Some(handle.identity().node);
        within(async { while handle.transfer_leadership_within(to, WAIT_MAX).await.is_err() {} })
            .await;
        let led = leadership.wait_for(|now| now.role == RoleKind::Leader);
        within(led).await.unwrap();
    }

    /// Writes from several tasks, and deposes the leader whenever one of them ends. Node 1 leads at first.
    pub(crate) async fn expect_writes_once_while_leaders_change(&self, client: &Client) {
        const WRITERS: u64 = 8;
        const WRITES: u64 = 40;
        let mut writers = tokio::task::JoinSet::new();
        for writer in 0..WRITERS {
            let client = client.clone();
            writers.spawn(async move {
                for number in 0..WRITES {
                    client.put(put(&format!("w{writer}"), &number.to_string())).await.unwrap();
                }
            });
        }
        let mut leader = NodeId(1);
        while !writers.is_empty() {
            within(writers.join_next()).await.unwrap().unwrap();
            leader = self.change_leader(leader).await;
        }
        for writer in 0..WRITERS {
            let kv = within(client.get(format!("w{writer}").into())).await.unwrap().value.unwrap();
            assert_eq!(kv.version, WRITES, "writer {writer}");
        }
    }

    /// Deposes the leader, and returns the node that leads next.
    pub(crate) async fn change_leader(&self, leader: NodeId) -> NodeId {
        let handle = &self.members[usize::try_from(leader.get()).unwrap() - 1].node;
        let mut leadership = handle.subscribe();
        handle.step_down().await;
        let led = within(leadership.wait_for(|now| now.leader.is_some())).await;
        led.unwrap().leader.unwrap()
    }

    pub(crate) fn address(&self, node: usize) -> String {
        self.members[node - 1].api.address().to_string()
    }

    /// A client with this node as its only endpoint.
    pub(crate) fn client(&self, node: usize) -> Client {
        self.client_with(node, Retry::default())
    }

    /// As [`Cluster::client`], with or without sessions.
    pub(crate) fn client_with(&self, node: usize, retry: Retry) -> Client {
        let mut config = ClientConfig::new(vec![self.address(node)], self.issuer.client());
        config.timeout = Duration::from_secs(20);
        config.retry = retry;
        Client::new(config).unwrap()
    }

    /// A raw client after the hello exchange.
    pub(crate) async fn raw_client(&self, node: NodeId) -> RawClient {
        let member = &self.members[usize::try_from(node.get()).unwrap() - 1];
        RawClient::open(member.api.address(), &self.issuer.client()).await.0
    }
}

/// The incarnations are in it, so that no leader appends them.
fn first_membership() -> Membership {
    let mut membership = Membership::of_voters((1..=NODES).map(NodeId));
    let info = MemberInfo { incarnation: Some(INCARNATION), ..MemberInfo::default() };
    membership.nodes = membership.voters.iter().map(|&node| (node, info.clone())).collect();
    membership
}

async fn member(
    issuer: &Issuer,
    hub: &Hub,
    node: u64,
    election_timeout_min: Duration,
    configure: impl Fn(&mut ClientApiConfig) + Clone + Send + 'static,
) -> Member {
    let data = tempfile::tempdir().unwrap();
    let mut config = config(node, NODES, data.path());
    config.raft.election_timeout_min = election_timeout_min;
    config.raft.heartbeat_interval = Duration::from_millis(20);
    let machine = KvStateMachine::open(data.path(), identity(node), &KV).unwrap();
    let reader = machine.reader();
    let builder = Node::builder()
        .bootstrap(first_membership())
        .state_machine(machine)
        .store(MemLogStore::default());
    let disk = Disk::with_space();
    let mut environment = environment((issuer, hub), node, move |port| {
        port.connections_max = CONNECTIONS_MAX;
        configure(port);
    });
    environment.data = Some(Data { identity: identity(node), builder, reader });
    environment.space = Some(Arc::clone(&disk.monitor));
    let Server { node, clients, .. } = start(config, environment).await.unwrap();
    Member { api: clients, node: StoppedOnDrop(node), disk, _data: data }
}

pub(crate) fn put(key: &str, value: &str) -> Put {
    Put { key: key.to_owned().into(), value: value.to_owned().into(), prev_kv: true }
}

fn delete(key: &'static str) -> DeleteRange {
    DeleteRange { range: KeyRange::Key(key.into()), prev_kv: false }
}

/// The only endpoint of the client is a follower.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_request_reaches_the_leader_through_a_follower() {
    let cluster = Cluster::led().await;
    let client = cluster.client(3);
    let first = within(client.put(put("a", "1"))).await.unwrap();
    assert_eq!((first.revision, first.value), (Revision(1), None));
    let second = within(client.put(put("a", "2"))).await.unwrap();
    assert_eq!(second.value.unwrap().value, "1");

    let got = within(client.get("a".into())).await.unwrap().value.unwrap();
    assert_eq!((&got.value[..], got.version), (&b"2"[..], 2));
    let mut old = RangeRequest::new(KeyRange::all());
    old.revision = Some(Revision(1));
    let old = within(client.range(old, Consistency::Linearizable)).await.unwrap().value;
    assert_eq!(old.kvs[0].value, "1");

    let read = TxnOp::Range(RangeRequest::new(KeyRange::Key("a".into())));
    let txn =
        Txn { compare: vec![], then: vec![TxnOp::Put(put("b", "3")), read], otherwise: vec![] };
    let done = within(client.txn(txn)).await.unwrap();
    assert!(done.value.succeeded);
    assert!(matches!(&done.value.results[1], TxnOpResult::Range(found) if found.count == Some(1)));

    let all = DeleteRange { range: KeyRange::all(), prev_kv: false };
    let deleted = within(client.delete(all)).await.unwrap();
    assert_eq!((deleted.revision, deleted.value.count), (Revision(4), 2));
    assert_eq!(within(client.compact(Revision(3))).await.unwrap(), Revision(4));
    let mut compacted = RangeRequest::new(KeyRange::all());
    compacted.revision = Some(Revision(1));
    let compacted = within(client.range(compacted, Consistency::Linearizable)).await;
    assert!(matches!(compacted, Err(Error::Refused(_))), "{compacted:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn status_is_that_of_the_requested_node() {
    let cluster = Cluster::led().await;
    let client = cluster.client(2);
    let leader = within(client.status_of(&cluster.address(1))).await.unwrap();
    assert_eq!((leader.node, leader.role), (NodeId(1), Role::Leader));
    assert_eq!(leader.followers.len(), 2);
    let follower = within(client.status_of(&cluster.address(2))).await.unwrap();
    assert_eq!((follower.node, follower.role), (NodeId(2), Role::Follower));
    assert_eq!(follower.problem, None);
    let members = within(client.members()).await.unwrap();
    let named: Vec<_> = members.iter().map(|member| (member.node.get(), member.voter)).collect();
    assert_eq!(named, [(1, true), (2, true), (3, true)]);
    assert_eq!(members[2].client_address, Some(cluster.address(3)));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn request_above_a_limit_is_refused_before_it_is_in_the_log() {
    let cluster = Cluster::led().await;
    let client = cluster.client(1);
    within(client.put(put("a", "1"))).await.unwrap();
    let before = cluster.members[0].node.status().await.raft.last_log;
    let long = Bytes::from(vec![b'k'; 9000]);
    let value = Put { key: "a".into(), value: vec![0; 2 << 20].into(), prev_kv: false };
    let key = Put { key: long.clone(), value: Bytes::new(), prev_kv: false };
    for put in [value, key] {
        let refused = within(client.put(put)).await;
        let Err(Error::Invalid { reason }) = refused else { panic!("{refused:?}") };
        assert!(reason.contains("at most"), "{reason}");
    }
    let frame = Put { key: "a".into(), value: vec![0; 5 << 20].into(), prev_kv: false };
    assert!(matches!(within(client.put(frame)).await, Err(Error::Invalid { .. })));
    let range = RangeRequest::new(KeyRange::Key(long));
    let refused = within(client.range(range, Consistency::Serializable)).await;
    assert!(matches!(refused, Err(Error::Invalid { .. })), "{refused:?}");
    assert_eq!(cluster.members[0].node.status().await.raft.last_log, before);
}

/// The leader steps down while many clients write: in sessions, every write is applied once and
/// succeeds.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writes_in_sessions_are_applied_once_when_leaders_change() {
    let cluster = Cluster::led_with_elections().await;
    let client = cluster.client(3);
    cluster.expect_writes_once_while_leaders_change(&client).await;
}

/// The only endpoint of the client is a follower. Writes go on during the transfers.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leadership_is_transferred_to_the_requested_or_another_voter() {
    let cluster = Cluster::led().await;
    let client = cluster.client(3);
    for to in [2, 3, 1] {
        let (written, led) =
            tokio::join!(client.put(put("a", "1")), within(client.transfer(Some(NodeId(to)))));
        assert_eq!(led.unwrap(), NodeId(to));
        written.unwrap();
        let status = within(client.status_of(&cluster.address(usize::try_from(to).unwrap()))).await;
        assert_eq!(status.unwrap().role, Role::Leader);
    }
    let again = within(client.transfer(Some(NodeId(1)))).await;
    assert_eq!(again.unwrap(), NodeId(1), "the target leads already");
    assert_ne!(within(client.transfer(None)).await.unwrap(), NodeId(1));
    let unknown = within(client.transfer(Some(NodeId(9)))).await;
    let Err(Error::NotTransferred { reason }) = unknown else { panic!("{unknown:?}") };
    assert!(reason.contains("node 9 is not another voter"), "{reason}");
}

/// Requests in flight get their responses when the port closes; the next request goes to another
/// node.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn closing_port_responds_to_requests_in_flight() {
    let mut cluster = Cluster::led_with_elections().await;
    let client = cluster.client(1);
    within(client.put(put("a", "0"))).await.unwrap();
    let mut writers = tokio::task::JoinSet::new();
    for number in 0..50 {
        let client = client.clone();
        writers.spawn(async move { client.put(put(&number.to_string(), "v")).await });
    }
    let leader = cluster.members.remove(0);
    leader.api.shutdown(Duration::from_secs(20)).await;
    within(leader.node.shutdown()).await;
    for written in within(writers.join_all()).await {
        written.unwrap();
    }
    let mut count = RangeRequest::new(KeyRange::all());
    count.projection = raft_server_protocol::commands::Projection::CountOnly;
    let count = within(client.range(count, Consistency::Linearizable)).await.unwrap().value.count;
    assert_eq!(count, Some(51));
}

/// Followers forward commands to the leader, but it decides only about those of its own clients by the free space.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn followers_redirect_clients_while_the_leader_is_short_of_space() {
    let cluster = Cluster::led().await;
    let mut client = cluster.raw_client(NodeId(2)).await;
    let body = RequestBody::Command(Command::without_session(Op::Put(put("a", "1"))));
    client.send(&Request { id: 1, body: body.clone() }).await;
    let response: Response = client.read().await;
    assert!(matches!(response.body, ResponseBody::Output(_)), "{response:?}");
    let hint = LeaderHint { node: NodeId(1), address: Some(cluster.address(1)) };
    assert_eq!(response.leader, Some(hint.clone()));

    cluster.members[0].disk.set_free_bytes(0);
    let redirected = async {
        loop {
            if let ResponseBody::Refused(refusal) = client.call(2, body.clone()).await {
                return refusal;
            }
        }
    };
    assert_eq!(within(redirected).await, Refusal::NotLeader { leader: hint });
}

/// A refusal for lack of space advises to delete keys and to compact. An operator does that with new
/// clients, which open a session first.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_client_follows_the_advice_of_a_refusal_on_a_full_disk() {
    let cluster = Cluster::led().await;
    for key in ["a", "b"] {
        within(cluster.client(1).put(put(key, "1"))).await.unwrap();
    }
    let leader = &cluster.members[0];
    leader.disk.set_free_bytes(0);

    let refused = within(cluster.client(1).put(put("a", "2"))).await.unwrap_err();
    assert!(matches!(refused, Error::NoSpace(_)), "{refused:?}");
    let advice = refused.to_string();
    assert!(advice.contains("delete keys, compact"), "{advice}");
    let deleted = within(cluster.client(1).delete(delete("a"))).await.unwrap();
    assert_eq!(deleted.value.count, 1);
    within(cluster.client(1).compact(deleted.revision)).await.unwrap();

    // Those commands write, too. A client waits until the next sample permits another one.
    leader.disk.monitor.charge(u64::MAX, 0);
    let client = cluster.client(1);
    let deleting = tokio::spawn(async move { client.delete(delete("b")).await });
    until_true(|| leader.disk.monitor.report().refused >= 2).await;
    leader.disk.set_free_bytes(2 * Disk::RESERVE_BYTES);
    assert_eq!(within(deleting).await.unwrap().unwrap().value.count, 1);
}

/// A leader that is short of space refuses commands by what they need. A follower that is short of
/// space redirects clients and acknowledges what the leader replicates.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commands_are_refused_by_the_free_space_of_the_leader() {
    let cluster = Cluster::led().await;
    let client = cluster.client(2);
    let [leader, follower, _] = &cluster.members[..] else { panic!("three members") };
    for key in ["a", "b"] {
        within(client.put(put(key, "1"))).await.unwrap();
    }
    follower.disk.set_free_bytes(0);
    // A new client sends its request to the follower first.
    within(cluster.client(2).put(put("a", "2"))).await.unwrap();

    leader.disk.set_free_bytes(Disk::RESERVE_BYTES - 1);
    // The client port does so soon. Here it has to precede the next request.
    leader.node.accept_forwarded(false).await;
    let log = leader.node.status().await.raft.last_log;
    let refused = within(client.put(put("a", "3"))).await;
    assert!(matches!(refused, Err(Error::NoSpace(_))), "{refused:?}");
    let putting = Txn { compare: vec![], then: vec![], otherwise: vec![TxnOp::Put(put("c", ""))] };
    let refused = within(client.txn(putting)).await;
    assert!(matches!(refused, Err(Error::NoSpace(_))), "{refused:?}");
    assert_eq!(
        leader.node.status().await.raft.last_log,
        log,
        "a refused command is not in the log"
    );
    assert_eq!(within(client.get("a".into())).await.unwrap().value.unwrap().value, "2");
    within(client.delete(delete("b"))).await.unwrap();
    within(client.compact(Revision(3))).await.unwrap();
    let status = within(client.status_of(&cluster.address(1))).await.unwrap();
    let space = status.space.unwrap();
    assert_eq!((space.level, space.refused), (SpaceLevel::Low, 2));
    assert!(status.problem.unwrap().contains("999 bytes free"));

    leader.disk.set_free_bytes(2 * Disk::RESERVE_BYTES);
    within(client.put(put("a", "3"))).await.unwrap();
    let status = within(client.status_of(&cluster.address(1))).await.unwrap();
    assert_eq!(status.problem, None);
}
