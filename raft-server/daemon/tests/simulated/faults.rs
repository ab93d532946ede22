//! The faults of a run. They follow from its seed alone.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use raft_core::{NodeId, Prng};
use raft_testkit::node_swarm::{Conditions, LossyUdp, Shared};
use tokio::task::JoinSet;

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
            self.shared.log(format_args!("{:?} for {:?}", fault.kind, fault.lasts));
            faults.spawn(self.clone().cause_one(fault));
        }
        join(&self.shared, &mut faults).await;
    }

    async fn cause_one(self, Fault { kind, lasts, .. }: Fault) {
        match kind {
            FaultKind::Crash(node) => {
                let crashed = self.nodes.crash(node);
                self.shared.count(|count| count.crashes += u64::from(crashed));
                pass(lasts).await;
                self.nodes.start(node).await;
            }
            FaultKind::Cut(links) => {
                self.shared.count(|count| count.cuts += links.len() as u64);
                for &(from, to) in &links {
                    self.network.cut(from, to);
                }
                pass(lasts).await;
                for &(from, to) in &links {
                    self.network.heal(from, to);
                }
            }
            FaultKind::Pause(nodes) => {
                self.shared.count(|count| count.pauses += nodes.len() as u64);
                join_all(nodes.into_iter().map(|node| self.nodes.pause(node, lasts))).await;
            }
            FaultKind::Conditions(conditions) => self.network.set_conditions(conditions),
        }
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
