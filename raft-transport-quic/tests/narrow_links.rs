//! Whole nodes with the default settings keep their leader on narrow links, in virtual time.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::num::NonZeroU64;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use raft_core::ports::{Inbox, PeerAddress};
use raft_core::{GroupId, Identity, Incarnation, Limits, Membership, NodeId, Term};
use raft_server_groups::{GroupHost, HostLimits, Start};
use raft_server_node::{NewCluster, Node, NodeHandle, ProposeError};
use raft_storage::{MemLogStore, MemSnapshotStores};
use raft_testkit::Counter;
use raft_testkit::node_swarm::{Conditions, LossyUdp, Machine, Shared};
use raft_transport_quic::{QuicTransport, TransportError};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::authority::{Authority, CLUSTER};
use crate::raw::config;

const NODES: [u8; 3] = [1, 2, 3];
/// In bytes a second.
const MBIT: u64 = 125_000;
const LONG: Duration = Duration::from_secs(600);
/// The bytes that may wait at a link.
const QUEUES: [u64; 3] = [5_000, 40_000, 1_000_000];

const fn millis(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

fn ip(node: u8) -> IpAddr {
    Ipv4Addr::new(10, 0, 0, node).into()
}

fn identity(node: u8) -> Identity {
    let (node, incarnation) = (NodeId(node.into()), Incarnation(1));
    Identity { cluster: CLUSTER, group: GroupId(0), node, incarnation }
}

fn peers() -> Vec<PeerAddress> {
    NODES.map(|node| PeerAddress::new(identity(node).node, format!("{}:7000", ip(node)))).into()
}

fn voters() -> Membership {
    Membership::of_voters(NODES.map(|node| identity(node).node))
}

fn command(bytes: u64) -> Bytes {
    vec![b'0'; bytes.try_into().unwrap()].into()
}

fn largest() -> u64 {
    Limits::default().command_bytes_max
}

fn terms(members: &[NodeHandle]) -> Vec<Term> {
    members.iter().map(|member| member.leadership().term).collect()
}

async fn machine() -> Arc<Machine> {
    let machine = Arc::new(Machine::new(Arc::new(Shared::new(1))));
    machine.set_history(true);
    machine.start().await;
    machine
}

async fn let_lead(member: &NodeHandle, node: u8) {
    let node = Some(identity(node).node);
    if member.leadership().leader != node {
        member.transfer_leadership_within(node, LONG).await.unwrap();
    }
    sleep(millis(500)).await;
}

/// Proposes at once, and returns when each command is applied where it was proposed.
async fn write(commands: impl IntoIterator<Item = (&NodeHandle, u64)>) {
    let writes = commands.into_iter().map(|(member, bytes)| {
        let member = member.clone();
        async move { drop(member.propose(command(bytes)).await.unwrap()) }
    });
    JoinSet::from_iter(writes).join_all().await;
}

/// Three machines.
struct Sites {
    network: LossyUdp,
    authority: Authority,
}

impl Sites {
    fn new() -> Self {
        let conditions = Conditions { delay_millis: 0, ..Conditions::GOOD };
        let network = LossyUdp::new(Arc::new(Shared::new(1)), conditions);
        network.set_latency(millis(1));
        Self { network, authority: Authority::new("ours") }
    }

    fn narrow(&self, nodes: &[u8], bytes_per_second: u64, queue_bytes: u64) {
        let queue = Duration::from_micros(queue_bytes * 1_000_000 / bytes_per_second);
        for &node in nodes {
            self.network.limit_uplink(ip(node), NonZeroU64::new(bytes_per_second).unwrap(), queue);
        }
    }

    fn cut(&self, one: u8, other: u8) {
        self.network.cut(ip(one), ip(other));
        self.network.cut(ip(other), ip(one));
    }

    fn transport(
        &self,
        node: u8,
    ) -> impl FnOnce(Arc<dyn Inbox>) -> Result<Arc<QuicTransport>, TransportError> + use<> {
        let id = identity(node).node;
        let mut config = config(id, self.authority.node(id));
        (config.listen, config.network) =
            (SocketAddr::new(ip(node), 7000), self.network.at(ip(node)));
        move |inbox| QuicTransport::start(config, inbox)
    }

    /// Node 1 leads. The connections have carried much, so that their windows have been large.
    async fn nodes(&self) -> Vec<NodeHandle> {
        let mut nodes = Vec::new();
        for node in NODES {
            let transport = self.transport(node);
            let builder = Node::builder()
                .identity(identity(node), Node::settings())
                .bootstrap(voters())
                .peers(peers())
                .simulated(machine().await.host())
                .state_machine(Counter::default())
                .store(MemLogStore::new())
                .connect(move |inbox| Ok(transport(inbox)?));
            nodes.push(builder.start().await.unwrap());
        }
        sleep(millis(5_000)).await;
        let_lead(&nodes[0], 1).await;
        write([(&nodes[1], largest())]).await;
        sleep(millis(500)).await;
        nodes
    }

    async fn host(&self, node: u8, sleep_after: Option<Duration>) -> GroupHost {
        let (machine, transport) = (machine().await, self.transport(node));
        let mut limits = HostLimits::default();
        limits.response_time_max = Some(LONG);
        let builder = GroupHost::builder(identity(node))
            .simulated(node.into(), move |_| machine.host())
            .peers(peers())
            .spread_leaders(false)
            .limits(limits)
            .store(MemLogStore::new())
            .snapshots(MemSnapshotStores::new())
            .connect(move |inbox| Ok(transport(inbox)?));
        let builder = match sleep_after {
            Some(time) => builder.sleep_after(time),
            None => builder,
        };
        builder.start().await.unwrap()
    }
}

/// Requires that so many bytes have used at least half of the link since `began`.
fn expect_half(began: Instant, bytes: u64, bytes_per_second: u64, case: &str) {
    let percent = u128::from(bytes * 100_000 / bytes_per_second) / began.elapsed().as_millis();
    assert!(percent >= 50, "{case}: {percent} % of the link");
}

#[tokio::test(start_paused = true)]
async fn leader_stays_while_the_largest_entry_passes_its_narrow_link() {
    for (rate, queue) in [MBIT, 4 * MBIT].into_iter().flat_map(|it| QUEUES.map(|queue| (it, queue)))
    {
        let sites = Sites::new();
        let nodes = sites.nodes().await;
        sites.narrow(&NODES, rate, queue);
        let (before, began) = (terms(&nodes), Instant::now());
        write([(&nodes[0], largest())]).await;
        assert_eq!(terms(&nodes), before, "{rate} B/s, queue of {queue} B");
        expect_half(began, 2 * largest(), rate, &format!("{rate} B/s, queue of {queue} B"));
    }
}

#[tokio::test(start_paused = true)]
async fn new_leader_stays_while_its_only_follower_catches_up() {
    for (rate, queue) in
        [MBIT, 10 * MBIT].into_iter().flat_map(|it| QUEUES.map(|queue| (it, queue)))
    {
        let sites = Sites::new();
        let nodes = sites.nodes().await;
        sites.cut(1, 2);
        write([largest(), 1 << 19, 1 << 19, 1 << 20].map(|bytes| (&nodes[0], bytes))).await;
        sites.narrow(&[3], rate, queue);
        sites.cut(1, 3);
        let (before, began) = (terms(&nodes)[2], Instant::now());
        while nodes[2].leadership().leader != Some(NodeId(3)) {
            assert!(began.elapsed() <= millis(1_500), "a leader that is cut off is noticed");
            sleep(millis(10)).await;
        }
        write([(&nodes[2], 1 << 20)]).await;
        assert_eq!(terms(&nodes)[1..], [before.next(); 2], "{rate} B/s, queue of {queue} B");
        expect_half(
            began,
            2 * largest() + (1 << 20),
            rate,
            &format!("{rate} B/s, queue of {queue} B"),
        );
    }
}

/// The responses of the follower must not wait behind its commands, and neither side may withhold acknowledgements
/// because its own window is full.
#[tokio::test(start_paused = true)]
async fn leader_stays_while_entries_and_forwarded_commands_fill_both_directions() {
    for queue in QUEUES {
        let sites = Sites::new();
        let nodes = sites.nodes().await;
        sites.cut(1, 3);
        sites.narrow(&NODES, MBIT, queue);
        let (before, began) = (terms(&nodes), Instant::now());
        write([(&nodes[0], largest()), (&nodes[1], largest())]).await;
        assert_eq!(terms(&nodes), before, "queue of {queue} B");
        expect_half(began, 2 * largest(), MBIT, &format!("queue of {queue} B"));
    }
}

/// The response of the leader would wait behind the entry for longer than the follower waits.
#[tokio::test(start_paused = true)]
async fn small_forwarded_command_behind_a_large_entry_gets_its_output() {
    let sites = Sites::new();
    let nodes = sites.nodes().await;
    sites.narrow(&[1], MBIT, QUEUES[1]);
    write([(&nodes[0], 1 << 17), (&nodes[1], 1)]).await;
}

#[tokio::test(start_paused = true)]
async fn leader_that_is_cut_off_while_it_sends_is_replaced_within_two_election_timeouts() {
    let sites = Sites::new();
    let nodes = sites.nodes().await;
    sites.narrow(&[1], MBIT, QUEUES[2]);
    let leader = nodes[0].clone();
    tokio::spawn(async move { leader.propose(command(largest())).await });
    sleep(millis(10_000)).await;
    assert_eq!(nodes[1].leadership().leader, Some(NodeId(1)));
    sites.cut(1, 2);
    sites.cut(1, 3);
    // What the link has queued still arrives.
    sleep(millis(2 * 300 + 200)).await;
    assert_ne!(nodes[0].leadership().leader, Some(NodeId(1)));
    assert!(nodes[1].leadership().leader > Some(NodeId(1)), "{:?}", nodes[1].leadership());
}

/// It has more time than a small one, but not without a bound.
#[tokio::test(start_paused = true)]
async fn large_command_that_waits_behind_a_larger_one_ends_unknown() {
    let sites = Sites::new();
    let nodes = sites.nodes().await;
    sites.cut(1, 3);
    sites.narrow(&[1], MBIT, QUEUES[1]);
    let (leader, began) = (nodes[0].clone(), Instant::now());
    tokio::spawn(async move { leader.propose(command(largest())).await });
    sleep(millis(1)).await;
    let outcome = nodes[0].propose(command(80_000)).await;
    assert!(matches!(outcome, Err(ProposeError::Unknown { .. })), "{outcome:?}");
    assert_eq!(began.elapsed().as_secs(), 5 + 5);
}

/// A delay that the connection has not caused must not keep its window small.
#[tokio::test(start_paused = true)]
async fn path_that_becomes_longer_is_still_used() {
    let sites = Sites::new();
    let nodes = sites.nodes().await;
    sites.cut(1, 3);
    sites.narrow(&[1], 20 * MBIT, QUEUES[2]);
    sites.network.set_latency(millis(50));
    let (before, began) = (terms(&nodes), Instant::now());
    write([(&nodes[0], largest()); 10]).await;
    assert_eq!(terms(&nodes), before);
    expect_half(began, 10 * largest(), 20 * MBIT, "100 ms");
}

/// Each host leads groups. It gets the largest command for one of them, and a large one for a group that it follows.
#[tokio::test(start_paused = true)]
async fn hosts_of_groups_keep_their_leaders() {
    for queue in QUEUES {
        let (sites, mut hosts, mut members) = (Sites::new(), Vec::new(), Vec::new());
        for node in NODES {
            hosts.push(sites.host(node, None).await);
        }
        for group in (0..30).map(GroupId) {
            for host in &hosts {
                let created = host.create(group, Start::empty(voters()), Counter::default());
                created.await.unwrap();
                members.push(host.group(group).unwrap());
            }
        }
        sleep(millis(10_000)).await;
        for (group, node) in members.chunks(3).zip(NODES.into_iter().cycle()) {
            let_lead(&group[0], node).await;
        }
        sites.narrow(&NODES, MBIT, queue);
        let (before, began) = (terms(&members), Instant::now());
        let led = [0, 4, 8].map(|member| (&members[member], largest()));
        let followed = [10, 14, 15].map(|member| (&members[member], largest() / 2));
        let large = followed.into_iter().chain(led);
        let small = async {
            sleep(millis(1_000)).await;
            write((6..30).map(|group| (&members[3 * group + group % 3], 1))).await;
        };
        tokio::join!(write(large), small);
        assert_eq!(terms(&members), before, "queue of {queue} B");
        expect_half(began, 3 * largest(), MBIT, &format!("queue of {queue} B"));
    }
}

/// After a sleep, the heartbeats for a witness are held until it has answered an introduction.
#[tokio::test(start_paused = true)]
async fn leader_that_wakes_reaches_its_witness_while_another_group_fills_the_link() {
    let (sites, mut hosts) = (Sites::new(), Vec::new());
    for node in NODES {
        hosts.push(sites.host(node, Some(millis(1_000))).await);
    }
    let (busy, quiet) = (GroupId(0), GroupId(1));
    for (host, node) in hosts.iter().zip(NODES) {
        host.create(busy, Start::empty(voters()), Counter::default()).await.unwrap();
        let start = Start::create(NewCluster::empty(voters().with_witness(NodeId(3))));
        if node == 3 {
            host.create_witness(quiet, start).await.unwrap();
        } else {
            host.create(quiet, start, Counter::default()).await.unwrap();
        }
    }
    sleep(millis(10_000)).await;
    let leaders = [busy, quiet].map(|group| hosts[0].group(group).unwrap());
    for leader in &leaders {
        let_lead(leader, 1).await;
    }
    sleep(millis(5_000)).await;
    sites.narrow(&[1], MBIT, QUEUES[1]);
    let before = terms(&leaders);
    let small = async {
        sleep(millis(500)).await;
        sites.cut(1, 2);
        sites.cut(2, 3);
        write([(&leaders[1], 1)]).await;
    };
    tokio::join!(write([(&leaders[0], largest())]), small);
    assert_eq!(terms(&leaders), before);
}
