//! Machines whose nodes have histories, in virtual time. Their disks outlive the nodes, until a test wipes them.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use raft_core::ports::{Inbox, MembershipVersions, PeerAddress, Transport};
use raft_core::{
    ClusterId, Config, FirstElection, GroupId, Identity, Incarnation, LogIndex, MemberInfo,
    Membership, MembershipChange, Message, NodeId, PromoteWhen, Settings,
};
use raft_server_node::{
    HistoryStatus, Node, NodeBuilder, NodeHandle, NodeTask, NodeThread, SimulatedHost,
};
use raft_storage::MemLogStore;
use raft_transport_mem::{Hub, MemTransport};
use tokio::time::{Instant, sleep};

use super::cluster::{LINEARIZABLE, WAIT_MAX, bytes};
use super::machine::Machine;
use super::threaded::within;

/// Many election timeouts.
pub(crate) const LONG: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(crate) struct Site {
    pub(crate) hub: Hub,
    pub(crate) disks: BTreeMap<u64, (Incarnation, MemLogStore)>,
    pub(crate) nodes: BTreeMap<u64, NodeHandle>,
    /// The machines whose next node acts as one of release 0.1.2 does.
    pub(crate) earlier_release: Vec<u64>,
    /// Whether the transport has only the required methods, and refuses nobody.
    pub(crate) has_plain_transport: bool,
    pub(crate) needs_every_voter: bool,
    /// In place of those that the other fields describe.
    pub(crate) settings: Option<Settings>,
    /// A follower that has missed a compaction gets a snapshot.
    pub(crate) keeps_nothing_for_followers: bool,
    /// Whether each new disk gets a lower incarnation than all before it.
    pub(crate) has_early_clocks: bool,
    /// The time of each task of a state machine.
    pub(crate) apply_time: Duration,
    starts: u64,
    /// How many seconds the date of each machine is ahead.
    dates: Arc<Mutex<BTreeMap<u64, u64>>>,
}

struct Virtual {
    began: Instant,
    apply_time: Duration,
    has_history: bool,
    date: Box<dyn Fn() -> u64 + Send + Sync>,
}

struct Plain(MemTransport);

/// Has only the required methods.
struct PlainInbox(Arc<dyn Inbox>);

pub(crate) fn voters(nodes: &[u64]) -> Membership {
    Membership::of_voters(nodes.iter().copied().map(NodeId))
}

impl Site {
    /// The node of a machine, which lists the machines 1 to 5.
    pub(crate) fn builder(&mut self, id: u64) -> NodeBuilder {
        self.without_machine(id).state_machine(Machine::default())
    }

    pub(crate) fn without_machine(&mut self, id: u64) -> NodeBuilder {
        self.starts += 1;
        let time =
            if self.has_early_clocks { (1 << 30) - self.starts } else { (1 << 30) + self.starts };
        let new = (Incarnation(time), MemLogStore::new());
        let (incarnation, disk) = self.disks.entry(id).or_insert(new);
        let identity = Identity {
            cluster: ClusterId(1),
            group: GroupId(0),
            node: NodeId(id),
            incarnation: *incarnation,
        };
        let mut settings = Node::settings();
        if !self.needs_every_voter {
            settings.first_election = FirstElection::Majority;
        }
        if self.keeps_nothing_for_followers {
            settings.compaction.follower_bytes_max = 0;
        }
        let settings = self.settings.clone().unwrap_or(settings);
        let (hub, is_plain) = (self.hub.clone(), self.has_plain_transport);
        let dates = Arc::clone(&self.dates);
        let date =
            move || *dates.lock().unwrap_or_else(PoisonError::into_inner).entry(id).or_default();
        Node::builder()
            .config(
                Config::new(identity, self.starts, settings).expect("the test has provided for it"),
            )
            .peers(listed())
            .store(disk.restarted())
            .simulated(Virtual {
                began: Instant::now(),
                apply_time: self.apply_time,
                date: Box::new(date),
                has_history: !self.earlier_release.contains(&id),
            })
            .transport(move |inbox| {
                if !is_plain {
                    return Ok(Arc::new(hub.join(identity, inbox)));
                }
                let transport = hub.join(identity.node, Arc::new(PlainInbox(inbox)));
                transport.set_peers(&listed(), None);
                Ok(Arc::new(Plain(transport)))
            })
    }

    pub(crate) async fn start(
        &mut self,
        id: u64,
        change: impl FnOnce(NodeBuilder) -> NodeBuilder,
    ) -> NodeHandle {
        let node = change(self.builder(id)).start().await.expect("the test has provided for it");
        self.nodes.insert(id, node.clone());
        node
    }

    /// Starts these machines with the code of a founder.
    pub(crate) async fn found(&mut self, ids: &[u64], founders: &[u64]) {
        for &id in ids {
            self.start(id, |node| node.bootstrap(voters(founders))).await;
        }
    }

    /// Node 1 begins alone, writes, and adds 2 and 3.
    pub(crate) async fn grow(&mut self) {
        self.found(&[1], &[1]).await;
        self.write(1, "first").await;
        for id in [2, 3] {
            self.start(id, |node| node).await;
            self.add(1, id).await;
        }
    }

    pub(crate) async fn add(&self, at: u64, id: u64) {
        let node = NodeId(id);
        self.change(at, MembershipChange::AddLearner { node, info: MemberInfo::default() }).await;
        self.change(at, MembershipChange::Promote { node, when: PromoteWhen::CaughtUp }).await;
    }

    pub(crate) async fn change(&self, at: u64, change: MembershipChange) -> LogIndex {
        // By then the leader has pinned the last member.
        sleep(LONG).await;
        // A plain transport passes no change on to the leader.
        let leader = self.nodes[&at].leadership().leader.map_or(at, NodeId::get);
        self.nodes[&leader]
            .change_membership_within(change, None, WAIT_MAX)
            .await
            .expect("the test has provided for it")
    }

    /// Lets many election timeouts of virtual time pass.
    pub(crate) async fn idle(&self) {
        sleep(LONG).await;
    }

    pub(crate) async fn stop(&mut self, ids: &[u64]) {
        for id in ids {
            self.nodes.remove(id).expect("the test has provided for it").shutdown().await;
        }
    }

    pub(crate) async fn wipe(&mut self, ids: &[u64]) {
        self.stop(ids).await;
        self.disks.retain(|id, _| !ids.contains(id));
    }

    pub(crate) async fn write(&self, at: u64, command: &str) {
        self.nodes[&at]
            .propose_within(bytes(command), WAIT_MAX)
            .await
            .expect("the test has provided for it");
    }

    pub(crate) async fn writes(&self, at: u64) -> bool {
        self.nodes[&at].propose_within(bytes("probe"), LONG).await.is_ok()
    }

    /// The number of commands, by a linearizable read.
    pub(crate) async fn count(&self, at: u64) -> String {
        let read = self.nodes[&at].read_within(bytes("count"), LINEARIZABLE, WAIT_MAX).await;
        String::from_utf8_lossy(&read.expect("the test has provided for it").output).into_owned()
    }

    pub(crate) fn history(&self, at: u64) -> HistoryStatus {
        self.nodes[&at].history_now()
    }

    pub(crate) async fn until(
        &self,
        at: u64,
        holds: impl FnMut(&HistoryStatus) -> bool,
    ) -> HistoryStatus {
        within(self.nodes[&at].history().wait_for(holds))
            .await
            .expect("the test has provided for it")
            .clone()
    }

    pub(crate) fn set_date(&self, id: u64, seconds_ahead: u64) {
        self.dates.lock().unwrap_or_else(PoisonError::into_inner).insert(id, seconds_ahead);
    }

    /// Cuts the links of these machines to all others.
    pub(crate) fn part(&self, ids: &[u64]) {
        for (&one, other) in ids.iter().flat_map(|one| (1..=5).map(move |other| (one, other))) {
            if !ids.contains(&other) {
                self.hub.cut(NodeId(one), NodeId(other));
            }
        }
    }
}

fn listed() -> Vec<PeerAddress> {
    (1..=5).map(|peer| PeerAddress::new(NodeId(peer), "")).collect()
}

impl SimulatedHost for Virtual {
    fn now(&self) -> Duration {
        self.began.elapsed()
    }

    fn date(&self) -> Duration {
        self.now() + Duration::from_secs((self.date)())
    }

    fn time_until(&self, reading: Duration) -> Duration {
        reading.saturating_sub(self.now())
    }

    fn work_time(&self, thread: NodeThread) -> Duration {
        if thread == NodeThread::Apply {
            self.apply_time.max(Duration::from_millis(1))
        } else {
            Duration::from_millis(1)
        }
    }

    fn has_history(&self) -> bool {
        self.has_history
    }

    fn spawn(&self, task: NodeTask) {
        tokio::spawn(task);
    }
}

impl Transport for Plain {
    raft_core::without! { send_to_host certificate_expiry message_bytes_max redial_time }

    fn send(&self, message: Message) {
        self.0.send(message);
    }

    fn set_peers(&self, _: &[PeerAddress], _: Option<LogIndex>) {}

    fn set_peers_of(&self, peers: &[PeerAddress], versions: MembershipVersions) {
        self.set_peers(peers, versions.stated());
    }
}

impl Inbox for PlainInbox {
    raft_core::without! {
        deliver_from_host bootstrap_fingerprint introduction deliver_introduction
    }

    fn deliver(&self, message: Message) {
        self.0.deliver(message);
    }

    fn peer_unreachable(&self, peer: NodeId) {
        self.0.peer_unreachable(peer);
    }
}
