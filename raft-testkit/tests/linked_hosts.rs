//! Three hosts of groups with the default settings, over links with a delay and a rate, in virtual time.
#![allow(clippy::unwrap_used, reason = "tests stop at the first surprise")]

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use raft_core::ports::{Inbox, MembershipVersions, NotSent, PeerAddress, Transport};
use raft_core::{ClusterId, GroupId, Identity, Incarnation, LogIndex, Membership, Message, NodeId};
use raft_server_groups::{GroupHost, Start};
use raft_server_node::NodeHandle;
use raft_storage::{MemLogStore, MemSnapshotStores};
use raft_testkit::Counter;
use raft_testkit::node_swarm::{Machine, Shared};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, sleep_until};

pub(crate) const CLUSTER: ClusterId = ClusterId(1);
pub(crate) const NODES: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];
pub(crate) const LONG: Duration = Duration::from_secs(20);
pub(crate) const RESERVE_BYTES: u64 = 1 << 20;

/// Each direction between two hosts. Only the messages of groups wait for each other.
#[derive(Clone, Copy)]
pub(crate) struct Links {
    pub(crate) delay: Duration,
    pub(crate) bytes_per_second: u64,
}

impl Links {
    pub(crate) const QUICK: Self =
        Self { delay: Duration::from_millis(1), bytes_per_second: 1 << 30 };
}

#[derive(Default)]
pub(crate) struct Network {
    inboxes: Mutex<BTreeMap<NodeId, Arc<dyn Inbox>>>,
    /// The hosts that exchange no messages of groups, and those that exchange no host messages.
    pub(crate) without_messages: Mutex<BTreeSet<NodeId>>,
    pub(crate) without_notes: Mutex<BTreeSet<NodeId>>,
    messages: AtomicU64,
}

impl Network {
    pub(crate) fn inbox(&self, of: NodeId) -> Option<Arc<dyn Inbox>> {
        self.inboxes.lock().unwrap().get(&of).cloned()
    }

    async fn carry(
        self: Arc<Self>,
        links: Links,
        mut queue: mpsc::UnboundedReceiver<(Instant, Message)>,
    ) {
        let mut free_at = Instant::now();
        while let Some((sent_at, message)) = queue.recv().await {
            let bytes = 64 + message.body().weight_bytes();
            free_at = free_at.max(sent_at)
                + Duration::from_nanos(bytes * 1_000_000_000 / links.bytes_per_second);
            sleep_until(free_at + links.delay).await;
            if let Some(inbox) = self.inbox(message.to) {
                inbox.deliver(message);
            }
        }
    }
}

struct Linked {
    own: NodeId,
    links: Links,
    network: Arc<Network>,
    queues: BTreeMap<NodeId, mpsc::UnboundedSender<(Instant, Message)>>,
}

impl Linked {
    fn passes(&self, cut: &Mutex<BTreeSet<NodeId>>, to: NodeId) -> bool {
        cut.lock().unwrap().is_disjoint(&[self.own, to].into())
    }
}

impl Transport for Linked {
    raft_core::without! { certificate_expiry message_bytes_max redial_time }

    fn send(&self, message: Message) {
        self.network.messages.fetch_add(1, Ordering::Relaxed);
        if self.passes(&self.network.without_messages, message.to)
            && let Some(queue) = self.queues.get(&message.to)
        {
            let _ = queue.send((Instant::now(), message));
        }
    }

    fn send_to_host(&self, to: NodeId, payload: Bytes) -> Result<(), NotSent> {
        let inbox = self.network.inbox(to).filter(|_| self.passes(&self.network.without_notes, to));
        let (inbox, from, delay) = (inbox.ok_or(NotSent::Unreachable)?, self.own, self.links.delay);
        tokio::spawn(async move {
            sleep(delay).await;
            inbox.deliver_from_host(from, payload);
        });
        Ok(())
    }

    fn set_peers(&self, _: &[PeerAddress], _: Option<LogIndex>) {}

    fn set_peers_of(&self, peers: &[PeerAddress], versions: MembershipVersions) {
        self.set_peers(peers, versions.stated());
    }
}

pub(crate) struct Hosts {
    pub(crate) all: Vec<GroupHost>,
    pub(crate) network: Arc<Network>,
    /// The free bytes of the hosts whose disks are not empty.
    pub(crate) free_bytes: Arc<Mutex<BTreeMap<NodeId, u64>>>,
    links: Links,
}

impl Hosts {
    pub(crate) async fn start(links: Links) -> Self {
        let mut hosts =
            Self { all: Vec::new(), network: Arc::default(), free_bytes: Arc::default(), links };
        for node in NODES {
            hosts.all.push(hosts.start_one(node, Incarnation(1), true).await);
        }
        hosts
    }

    /// Starts host 3 again with an empty disk.
    pub(crate) async fn replace_third(&mut self, has_liveness: bool) {
        self.all[2].shutdown().await;
        self.all[2] = self.start_one(NODES[2], Incarnation(1_000), has_liveness).await;
    }

    /// Creates groups, and leaves them idle for a while.
    pub(crate) async fn create(&self, groups: u64) {
        for group in (0..groups).map(GroupId) {
            for host in &self.all {
                host.create(group, Start::empty(Membership::of_voters(NODES)), Counter::default())
                    .await
                    .unwrap();
            }
        }
        sleep(LONG).await;
    }

    pub(crate) async fn let_first_lead(&self) {
        for member in self.all[0].groups().into_iter().map(|group| self.member(0, group.get())) {
            if member.leadership().leader != Some(NODES[0]) {
                member.transfer_leadership_within(Some(NODES[0]), LONG).await.unwrap();
            }
        }
        sleep(LONG).await;
    }

    pub(crate) fn member(&self, host: usize, group: u64) -> NodeHandle {
        self.all[host].group(GroupId(group)).unwrap()
    }

    /// The messages that all groups send meanwhile.
    pub(crate) async fn messages_during(&self, work: impl Future<Output = ()>) -> u64 {
        let before = self.network.messages.load(Ordering::Relaxed);
        work.await;
        self.network.messages.load(Ordering::Relaxed) - before
    }

    async fn start_one(
        &self,
        node: NodeId,
        incarnation: Incarnation,
        has_liveness: bool,
    ) -> GroupHost {
        let machine = Arc::new(Machine::new(Arc::new(Shared::new(1))));
        machine.set_history(true);
        machine.start().await;
        let (network, links) = (Arc::clone(&self.network), self.links);
        let queues = NODES.map(|to| {
            let (sender, queue) = mpsc::unbounded_channel();
            tokio::spawn(Arc::clone(&network).carry(links, queue));
            (to, sender)
        });
        let free = Arc::clone(&self.free_bytes);
        let builder =
            GroupHost::builder(Identity { cluster: CLUSTER, group: GroupId(0), node, incarnation })
                .simulated(node.get(), move |_| machine.host())
                .peers(NODES.map(|peer| PeerAddress::new(peer, "")).into())
                .host_liveness(has_liveness)
                .spread_leaders(false)
                .reserve_bytes(RESERVE_BYTES)
                .free_bytes(move || Ok(*free.lock().unwrap().get(&node).unwrap_or(&u64::MAX)))
                .store(MemLogStore::new())
                .snapshots(MemSnapshotStores::new())
                .connect(move |inbox| {
                    network.inboxes.lock().unwrap().insert(node, inbox);
                    Ok(Linked { own: node, links, network, queues: queues.into() })
                });
        builder.start().await.unwrap()
    }
}
