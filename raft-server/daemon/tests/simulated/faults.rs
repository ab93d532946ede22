//! The faults of a run. They follow from its seed alone.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use raft_core::{NodeId, Prng};
use raft_testkit::node_swarm::{
    Conditions, Fault as Planned, LossyUdp, PlannedFault, Shared, WorldPlan,
};
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::cluster::Cluster;
use super::nodes::{NODES, Nodes, client_ip, node_ip};
use super::virtual_time::pass;

/// Faults begin in this time, in milliseconds.
const FAULT_MILLIS: std::ops::Range<u64> = 3_000..15_000;
/// The most time between two faults, in milliseconds.
const PAUSE_MILLIS: u64 = 1_500;
/// The most time that a fault lasts, in milliseconds.
const LAST_MILLIS: u64 = 4_000;
/// Clients whose connections are cut.
const CLIENTS: u64 = 3;
/// Longer than any run.
const FOR_GOOD_MILLIS: u64 = 3_600_000;
/// In this time two healthy nodes commit writes in each of so many seconds.
const PROGRESS_TIME_MAX: Duration = Duration::from_secs(60);
const STEADY_SECONDS: usize = 3;

/// One fault. It begins at a time after the first one could begin, and ends after a while.
#[derive(Clone, Debug)]
pub(super) struct Fault {
    begins: Duration,
    kind: FaultKind,
    lasts: Duration,
}

#[derive(Clone, Debug)]
enum FaultKind {
    /// The process of a node is killed, and started again in the end.
    Crash(NodeId),
    /// Nothing arrives from the first address at the second one.
    Cut(Vec<(IpAddr, IpAddr)>),
    /// These nodes get no processor time.
    Pause(Vec<NodeId>),
    /// The network treats datagrams in another way, until that changes again.
    Conditions(Conditions),
    /// A step of a plan of the world.
    OfWorld(PlannedFault),
    /// After all other faults have ended, these break a node until the others have committed writes.
    Lasting(NodeId, Vec<PlannedFault>),
}

impl Fault {
    /// The faults of a run in their order.
    pub(super) fn plan(prng: &mut Prng) -> Vec<Self> {
        let time = Duration::from_millis(
            FAULT_MILLIS.start + prng.below(FAULT_MILLIS.end - FAULT_MILLIS.start),
        );
        let (mut plan, mut begins) = (Vec::new(), Duration::ZERO);
        while begins < time {
            begins += Duration::from_millis(prng.below(PAUSE_MILLIS));
            let node = NodeId(1 + prng.below(NODES));
            let kind = match prng.below(9) {
                0..3 => FaultKind::Crash(node),
                3..7 => FaultKind::Cut(cuts(prng, node_ip(node))),
                7 if prng.one_in(2) => FaultKind::Pause(vec![node]),
                7 => FaultKind::Pause((1..=NODES).map(NodeId).collect()),
                _ => FaultKind::Conditions(Conditions::random(prng)),
            };
            plan.push(Self { begins, kind, lasts: Duration::from_millis(prng.below(LAST_MILLIS)) });
        }
        plan
    }

    /// Those that the world has for a seed.
    pub(super) fn of_world(seed: u64) -> Vec<Self> {
        let (plan, broken) = (WorldPlan::of_nodes(seed, NODES), NodeId(1 + seed % NODES));
        let at = |millis, kind| Self {
            begins: Duration::from_millis(millis),
            kind,
            lasts: Duration::ZERO,
        };
        let timed = plan.faults().into_iter().map(|it| at(it.at_millis, FaultKind::OfWorld(it)));
        let mut lasting = plan.lasting_faults(broken, FOR_GOOD_MILLIS);
        lasting.retain(|it| {
            !matches!(it.fault, Planned::FullDisk { .. } | Planned::CorruptTransfers { .. })
        });
        let fault = Planned::Crash { down_millis: FOR_GOOD_MILLIS };
        let crash = PlannedFault { at_millis: 0, node: broken, fault };
        let lasting = if lasting.is_empty() { vec![crash] } else { lasting };
        timed.chain([at(0, FaultKind::Lasting(broken, lasting))]).collect()
    }
}

/// Links of a node: one or all, to nodes and clients, in one direction or both.
fn cuts(prng: &mut Prng, node: IpAddr) -> Vec<(IpAddr, IpAddr)> {
    let nodes = (1..=NODES).map(|id| node_ip(NodeId(id))).filter(|ip| *ip != node);
    let clients = (1..=CLIENTS).map(|number| client_ip(u8::try_from(number).unwrap()));
    let mut others: Vec<IpAddr> = nodes.chain(clients).collect();
    if prng.one_in(2) {
        others = vec![*prng.pick(&others)];
    }
    let there = others.iter().map(|&other| (node, other));
    let back = others.iter().map(|&other| (other, node));
    match prng.below(3) {
        0 => there.collect(),
        1 => back.collect(),
        _ => there.chain(back).collect(),
    }
}

/// Causes faults.
#[derive(Clone)]
pub(super) struct Faults {
    shared: Arc<Shared>,
    network: LossyUdp,
    nodes: Arc<Nodes>,
}

impl Faults {
    pub(super) fn new(Cluster { shared, network, nodes, .. }: &Cluster) -> Self {
        Self { shared: Arc::clone(shared), network: network.clone(), nodes: Arc::clone(nodes) }
    }

    /// Returns when every fault has ended.
    pub(super) async fn cause(&self, plan: Vec<Fault>) {
        let started = self.shared.elapsed();
        let mut faults = JoinSet::new();
        for fault in plan {
            pass((started + fault.begins).saturating_sub(self.shared.elapsed())).await;
            if matches!(fault.kind, FaultKind::Lasting(..)) {
                join(&self.shared, &mut faults).await;
            }
            self.shared.log(format_args!("{:?} for {:?}", fault.kind, fault.lasts));
            faults.spawn(self.clone().cause_one(fault));
        }
        join(&self.shared, &mut faults).await;
    }

    async fn cause_one(self, Fault { kind, lasts, .. }: Fault) {
        match kind {
            FaultKind::Crash(node) => self.crash(node, lasts).await,
            FaultKind::Cut(links) => self.cut(&links, lasts).await,
            FaultKind::Pause(nodes) => {
                self.shared.count(|count| count.pauses += nodes.len() as u64);
                join_all(nodes.into_iter().map(|node| self.nodes.pause(node, lasts))).await;
            }
            FaultKind::Conditions(conditions) => self.network.set_conditions(conditions),
            FaultKind::OfWorld(planned) => self.cause_planned(planned).await,
            FaultKind::Lasting(node, faults) => self.require_progress(node, faults).await,
        }
    }

    /// These nodes keep their disks and their memberships, and datagrams have no snapshots to alter or to hold back.
    async fn cause_planned(&self, PlannedFault { node, fault, .. }: PlannedFault) {
        let time = Duration::from_millis;
        match self.nodes.machine(node).cause(fault).await {
            Some(Planned::Crash { down_millis } | Planned::ShutDown { down_millis }) => {
                self.crash(node, time(down_millis)).await;
            }
            Some(Planned::Cut { to, both_directions, millis }) => {
                let there = to.iter().map(|&other| (node_ip(node), node_ip(other)));
                let back = there.clone().map(|(from, to)| (to, from)).filter(|_| both_directions);
                self.cut(&Vec::from_iter(there.chain(back)), time(millis)).await;
            }
            Some(Planned::Pause { millis }) => self.nodes.pause(node, time(millis)).await,
            Some(Planned::Network { conditions }) => self.network.set_conditions(conditions),
            Some(Planned::Transfer) => _ = self.nodes.transfer(node).await,
            _ => {}
        }
    }

    /// Breaks a node while the load goes on, and repairs it once the others have committed writes.
    async fn require_progress(&self, broken: NodeId, faults: Vec<PlannedFault>) {
        self.network.set_conditions(Conditions::GOOD);
        self.nodes.ids().into_iter().for_each(|node| self.nodes.machine(node).heal());
        let healthy = NodeId(broken.get() % NODES + 1);
        let revision = || self.nodes.reader(healthy).map(|it| it.revision());
        let progress = async {
            for _ in 0..STEADY_SECONDS {
                pass(Duration::from_secs(1)).await;
                let before = revision();
                while revision() <= before {
                    pass(Duration::from_millis(100)).await;
                }
            }
        };
        let lasting = async {
            join_all(faults.into_iter().map(|it| self.cause_planned(it))).await;
            std::future::pending().await
        };
        let watched = async {
            tokio::select! { biased; () = lasting => {}, () = progress => {} }
        };
        if timeout(PROGRESS_TIME_MAX, watched).await.is_err() {
            self.shared.violate("a healthy quorum commits writes", &self.nodes.revisions());
        }
        // Only the end of its process ends a call that hangs.
        self.nodes.crash(broken);
        self.nodes.machine(broken).heal();
        self.nodes.reconnect(broken);
        self.nodes.start(broken).await;
    }

    async fn crash(&self, node: NodeId, time: Duration) {
        let crashed = self.nodes.crash(node);
        self.shared.count(|count| count.crashes += u64::from(crashed));
        pass(time).await;
        self.nodes.start(node).await;
    }

    async fn cut(&self, links: &[(IpAddr, IpAddr)], time: Duration) {
        self.shared.count(|count| count.cuts += links.len() as u64);
        links.iter().for_each(|&(from, to)| self.network.cut(from, to));
        pass(time).await;
        links.iter().for_each(|&(from, to)| self.network.heal(from, to));
    }
}

/// Returns when all tasks have ended.
pub(super) async fn join(shared: &Shared, tasks: &mut JoinSet<()>) {
    while let Some(ended) = tasks.join_next().await {
        if let Err(error) = ended {
            shared.violate("tasks do not panic", &error.to_string());
        }
    }
}
