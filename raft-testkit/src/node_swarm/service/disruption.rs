//! The faults and the operator's actions of a plan.

use raft_core::{NodeId, Prng};
use serde::{Deserialize, Serialize};

use crate::node_swarm::plan::Fault;
use crate::port_call::PortCall;

/// What happens to a node. Its name in a plan is that of serde.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Disruption {
    Crash,
    CrashAll,
    StopBeforeCommit,
    Restart,
    Pause,
    Isolate,
    /// Whichever node leads. Its clock is slow, so it does not notice that it was replaced.
    IsolateLeader,
    DropIncoming,
    DelayOutgoing,
    SlowApply,
    Snapshot,
    FallBehind,
    LoseDisk,
    Remove,
    Transfer,
    PauseTask,
    Upgrade,
    RollBack,
    Switch,
    /// For the rest of the run, unless another node has a wrong date already.
    DateAhead,
    DateBehind,
}

impl Disruption {
    /// Upgrades have an order, and are planned apart.
    pub(super) fn random(prng: &mut Prng, has_tasks: bool, has_context: bool) -> Self {
        use Disruption::*;
        if has_context && prng.one_in(8) {
            return *prng.pick(&[DateAhead, DateBehind]);
        }
        if has_tasks && prng.one_in(6) {
            return PauseTask;
        }
        if prng.one_in(2) {
            return *prng.pick(&[
                Crash,
                Isolate,
                IsolateLeader,
                DropIncoming,
                Snapshot,
                FallBehind,
            ]);
        }
        *prng.pick(&[
            CrashAll,
            StopBeforeCommit,
            Restart,
            Pause,
            DelayOutgoing,
            SlowApply,
            LoseDisk,
            Remove,
            Transfer,
        ])
    }

    /// What it does to the machines and the network, all at once.
    pub(super) fn faults(self, node: NodeId, all: &[NodeId], millis: u64) -> Vec<(NodeId, Fault)> {
        let others: Vec<_> = all.iter().copied().filter(|&other| other != node).collect();
        let each =
            |nodes: &[NodeId], fault: Fault| nodes.iter().map(|&it| (it, fault.clone())).collect();
        let down_millis = millis.max(1);
        let fault = match self {
            Self::Crash => Fault::Crash { down_millis },
            Self::CrashAll => return each(all, Fault::Crash { down_millis }),
            Self::StopBeforeCommit => Fault::FailNext { call: PortCall::Flush, millis },
            Self::Restart | Self::Upgrade | Self::RollBack => Fault::ShutDown { down_millis },
            Self::Pause => Fault::Pause { millis },
            Self::Isolate | Self::IsolateLeader => {
                Fault::Cut { to: others, both_directions: true, millis }
            }
            Self::DropIncoming => {
                return each(
                    &others,
                    Fault::Cut { to: vec![node], both_directions: false, millis },
                );
            }
            Self::DelayOutgoing => Fault::HoldBack { to: others, millis },
            Self::SlowApply => Fault::HangMachine { millis },
            Self::Snapshot => Fault::Compact,
            Self::FallBehind => Fault::FallBehind { millis },
            Self::LoseDisk => Fault::LoseDisks { down_millis },
            Self::Remove => Fault::Remove { millis },
            Self::Transfer => Fault::Transfer,
            Self::PauseTask | Self::Switch | Self::DateAhead | Self::DateBehind => {
                return Vec::new();
            }
        };
        vec![(node, fault)]
    }

    pub(super) fn describe(self, node: NodeId, millis: u64) -> String {
        let what = match self {
            Self::Crash => "loses power",
            Self::CrashAll => return format!("all nodes lose power for {millis} ms"),
            Self::StopBeforeCommit => {
                return format!(
                    "node {node} will stop between `execute` and `commit`, and start again"
                );
            }
            Self::Restart => "is shut down",
            Self::Pause => "is paused",
            Self::Isolate => "is cut off",
            Self::IsolateLeader => "is cut off, and its clock is slow,",
            Self::DropIncoming => "receives no messages",
            Self::DelayOutgoing => "has its messages delayed",
            Self::SlowApply => "applies no entries",
            Self::Snapshot => return format!("node {node} takes a snapshot, and compacts its log"),
            Self::FallBehind => {
                return format!(
                    "node {node} is cut off for {millis} ms, and the leader compacts its log until 4 s after that"
                );
            }
            Self::LoseDisk => return format!("node {node} loses its disk, and is replaced"),
            Self::Remove => "is removed from the cluster",
            Self::Transfer => return "the leader transfers its leadership".to_owned(),
            Self::PauseTask => {
                return format!("the next node whose task proposes will be paused for {millis} ms");
            }
            Self::DateAhead => return format!("the date of node {node} is a year ahead"),
            Self::DateBehind => return format!("the date of node {node} is a year behind"),
            Self::Upgrade => return format!("node {node} restarts with the new program"),
            Self::RollBack => return format!("node {node} restarts with the old program"),
            Self::Switch => {
                return "all nodes get the new program, and the operator switches".to_owned();
            }
        };
        format!("node {node} {what} for {millis} ms")
    }
}
