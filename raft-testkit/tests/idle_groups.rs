//! Groups that sleep on three hosts, in virtual time.
#![allow(clippy::unwrap_used, reason = "tests stop at the first surprise")]

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use raft_core::ports::{Inbox, NotSent, PeerAddress, Transport};
use raft_core::{
    AppendEntries, Body, ClusterId, GroupId, Incarnation, LogId, LogIndex, LogSlice, Membership,
    Message, NodeId, RoleKind, Round, Rpc, Term,
};
use raft_server_groups::{GroupHost, Start};
use raft_storage::{MemLogStore, MemSnapshotStores, new_identity};
use raft_testkit::Counter;
use raft_testkit::node_swarm::{Machine, Shared};
use tokio::time::sleep;

const CLUSTER: ClusterId = ClusterId(1);
const NODES: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];
const LONG: Duration = Duration::from_secs(20);

type Inboxes = Arc<Mutex<BTreeMap<NodeId, Arc<dyn Inbox>>>>;

/// The transport of one host, which delivers at once.
struct Direct(NodeId, Inboxes);

impl Direct {
    fn inbox(&self, of: NodeId) -> Option<Arc<dyn Inbox>> {
        self.1.lock().unwrap().get(&of).cloned()
    }
}

impl Transport for Direct {
    fn send(&self, message: Message) {
        self.inbox(message.to).unwrap().deliver(message);
    }

    fn send_to_host(&self, to: NodeId, payload: Bytes) -> Result<(), NotSent> {
        self.inbox(to).ok_or(NotSent::Unreachable)?.deliver_from_host(self.0, payload);
        Ok(())
    }

    fn set_peers(&self, _: &[PeerAddress], _: Option<LogIndex>) {}
}

async fn three_hosts(inboxes: &Inboxes) -> Vec<GroupHost> {
    let mut hosts = Vec::new();
    for node in NODES {
        let machine = Arc::new(Machine::new(Arc::new(Shared::new(1))));
        machine.set_history(true);
        machine.start().await;
        let inboxes = Arc::clone(inboxes);
        let builder = GroupHost::builder(new_identity(CLUSTER, node))
            .simulated(node.get(), move |_| machine.host())
            .sleep_after(Duration::ZERO)
            .spread_leaders(false)
            .store(MemLogStore::new())
            .snapshots(MemSnapshotStores::new())
            .connect(move |inbox| {
                inboxes.lock().unwrap().insert(node, inbox);
                Ok(Direct(node, inboxes))
            });
        hosts.push(builder.start().await.unwrap());
    }
    hosts
}

/// Creates groups, and waits until they sleep.
async fn create(hosts: &[GroupHost], groups: u64) {
    for group in (0..groups).map(GroupId) {
        for host in hosts {
            let start = Start::empty(Membership::of_voters(NODES));
            host.create(group, start, Counter::default()).await.unwrap();
        }
    }
    sleep(LONG).await;
    assert!(hosts.iter().all(|host| host.status().asleep as u64 == groups));
}

/// A channel or a buffer that every node gets would cost gigabytes. The log in memory counts too.
#[test]
fn idle_group_takes_at_most_19_kib() {
    const GROUPS: u64 = 100;
    let mut builder = tokio::runtime::Builder::new_current_thread();
    let runtime = builder.enable_time().start_paused(true).build().unwrap();
    let hosts = runtime.block_on(three_hosts(&Inboxes::default()));
    let allocated = allocation_counter::measure(|| runtime.block_on(create(&hosts, GROUPS)));
    let bytes = allocated.bytes_current.unsigned_abs() / (3 * GROUPS);
    assert!(bytes <= 19 << 10, "{bytes} bytes");
}

/// A member without a leader accepts them after a time. The core of one that sleeps has heard of none for long.
#[tokio::test(start_paused = true)]
async fn follower_that_sleeps_accepts_no_outsider() {
    let inboxes = Inboxes::default();
    let hosts = three_hosts(&inboxes).await;
    create(&hosts, 1).await;
    let mut members = hosts.iter().map(|host| host.group(GroupId(0)).unwrap());
    let follower = members.find(|it| it.leadership().role == RoleKind::Follower).unwrap();
    follower.compact().await.unwrap();
    sleep(LONG).await;

    let (to, term) = (follower.identity().node, follower.leadership().term);
    let slice = LogSlice::new(LogId::ORIGIN, Vec::new().into()).unwrap();
    let heartbeat =
        Body::AppendEntries(AppendEntries { slice, commit: LogIndex::ZERO, round: Round(1) });
    Direct(NodeId(4), inboxes).send(Message {
        cluster: CLUSTER,
        group: GroupId(0),
        from: NodeId(4),
        from_incarnation: Incarnation(1),
        to,
        to_incarnation: None,
        rpc: Rpc::new(Term(99), heartbeat).unwrap(),
    });
    assert_eq!(follower.status().await.raft.term, term);
}
