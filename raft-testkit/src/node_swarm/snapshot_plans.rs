//! Plans that focus on snapshots, or on the ports.
//!
//! Among random faults a cluster rarely commits for some seconds without a break. Mistakes that need steady
//! writes, or one leader for a long time, show in a sequence of faults that has the cluster to itself.

use raft_core::{NodeId, Prng};

use super::conditions::Conditions;
use super::plan::{Fault, NodePlan, PlannedFault, within};
use super::planned_change::{PlannedChange, RequiredVersion};
use crate::port_call::PortCall;

/// One plan in so many has random faults of snapshots.
const PLANS_TO_FOCUS: u64 = 4;
/// One of these plans in so many begins with a sequence.
const FOCUSED_PLANS_TO_SEQUENCE: u64 = 2;
/// A sequence ends at this time, in milliseconds. The first leader is elected in its first second.
const SEQUENCE_MILLIS: u64 = 13_000;
/// A follower that is cut off for so many milliseconds needs a snapshot.
const BEHIND_MILLIS: u64 = 2_500;

/// Faults of one node, each with its time in milliseconds.
type Sequence = Vec<(u64, Fault)>;

impl NodePlan {
    /// Adds faults of snapshots to some plans. The seed selects these in turn, so that few seeds have all kinds.
    pub(super) fn focus_on_snapshots(&mut self, prng: &mut Prng) {
        if self.seed % PLANS_TO_FOCUS != PLANS_TO_FOCUS - 1 {
            return;
        }
        self.add_beside_others(prng, snapshot_fault);
        let focused = self.seed / PLANS_TO_FOCUS;
        if focused % FOCUSED_PLANS_TO_SEQUENCE == FOCUSED_PLANS_TO_SEQUENCE - 1 {
            let node = NodeId(1 + prng.below(self.nodes));
            match (focused / FOCUSED_PLANS_TO_SEQUENCE) % 4 {
                0 => self.begin_with(node, late_offers()),
                1 => self.begin_with(node, slow_ports(prng)),
                2 => self.begin_with(node, waiting_promotion(prng)),
                _ => self.end_with_damage(node, &random_damage(prng)),
            }
            self.conditions = Conditions::GOOD;
            // A node whose disk has failed is down for the rest of the sequence.
            self.log_faults = prng.one_in(4);
        }
        self.faults.sort_by_key(|planned| planned.at_millis);
    }

    /// Adds calls that fail and disks that are full to some other plans.
    pub(super) fn add_faults_of_ports(&mut self, prng: &mut Prng) {
        if self.seed % PLANS_TO_FOCUS == PLANS_TO_FOCUS - 2 {
            self.add_beside_others(prng, port_fault);
            self.faults.sort_by_key(|planned| planned.at_millis);
        }
    }

    /// Adds a fault at the time of every other one.
    fn add_beside_others(&mut self, prng: &mut Prng, fault: fn(&mut Prng) -> Fault) {
        let times: Vec<u64> = self.faults.iter().map(|planned| planned.at_millis).collect();
        for at_millis in times {
            if prng.one_in(2) {
                let node = NodeId(1 + prng.below(self.nodes));
                self.faults.push(PlannedFault { at_millis, node, fault: fault(prng) });
            }
        }
    }

    /// Replaces the first faults by a sequence. The network has the conditions of the plan after it.
    fn begin_with(&mut self, node: NodeId, mut sequence: Sequence) {
        self.faults.retain(|planned| planned.at_millis > SEQUENCE_MILLIS);
        sequence.push((SEQUENCE_MILLIS, Fault::Network { conditions: self.conditions }));
        self.add(node, sequence);
        self.millis = self.millis.max(SEQUENCE_MILLIS);
    }

    /// Replaces all faults: a node needs a snapshot, and those of all nodes are damaged. No fault follows, because
    /// a compaction or a restart would end the damage.
    fn end_with_damage(&mut self, node: NodeId, damage: &Fault) {
        self.faults.clear();
        let to: Vec<NodeId> = (1..=self.nodes).map(NodeId).filter(|&other| other != node).collect();
        for &other in &to {
            self.add(other, vec![(3_500, Fault::Compact), (5_300, damage.clone())]);
        }
        self.add(node, vec![(1_000, Fault::Cut { to, both_directions: true, millis: 4_500 })]);
        self.millis = 6_000;
    }

    fn add(&mut self, node: NodeId, sequence: Sequence) {
        for (at_millis, fault) in sequence {
            self.faults.push(PlannedFault { at_millis, node, fault });
        }
    }
}

/// The node installs two snapshots, and the first one is offered again while its restore still waits.
fn late_offers() -> Sequence {
    vec![
        (1_000, Fault::HangMachine { millis: 11_000 }),
        (1_000, Fault::FallBehind { millis: BEHIND_MILLIS }),
        (5_500, Fault::FallBehind { millis: BEHIND_MILLIS }),
        (8_000, Fault::LateOffers { millis: 3_500 }),
    ]
}

/// Compactions wait for the node's snapshot store. Then it restores a snapshot under steady writes, and each
/// batch of entries takes longer than any election timeout.
fn slow_ports(prng: &mut Prng) -> Sequence {
    let work_millis_min = within(prng, &(510..700));
    vec![
        (1_000, Fault::SlowMachine { work_millis_min, millis: 11_000 }),
        (1_000, Fault::SlowSnapshotStore { work_millis_min: 2_000, millis: 9_000 }),
        (1_000, Fault::FallBehind { millis: BEHIND_MILLIS }),
        (1_500, Fault::Compact),
        (2_500, Fault::Compact),
    ]
}

/// The promotion of the node waits for a restore that hangs. Its removal is requested soon, or another change
/// after more than eleven election timeouts.
fn waiting_promotion(prng: &mut Prng) -> Sequence {
    let request = |change, restored_after_millis| Fault::Request {
        change,
        version: RequiredVersion::Any,
        restored_after_millis,
    };
    let other = if prng.one_in(2) {
        (6_000, request(PlannedChange::Remove, Some(6_500)))
    } else {
        (11_500, request(PlannedChange::UpdateAddresses, Some(1_000)))
    };
    vec![
        (1_000, request(PlannedChange::Demote, None)),
        (1_500, Fault::HangMachine { millis: 11_000 }),
        (1_500, Fault::FallBehind { millis: BEHIND_MILLIS }),
        (5_500, request(PlannedChange::Promote { waits: true }, None)),
        other,
    ]
}

pub(super) fn port_fault(prng: &mut Prng) -> Fault {
    let millis = within(prng, &(100..5_000));
    match prng.below(6) {
        0 | 1 => Fault::FullDisk { free_bytes: *prng.pick(&[0, 100, 2_000]), millis },
        2 => Fault::CorruptTransfers { millis },
        3 => Fault::ReportAgain { millis },
        _ => Fault::FailNext { call: prng.pick(&PortCall::NAMED).1, millis },
    }
}

pub(super) fn snapshot_fault(prng: &mut Prng) -> Fault {
    let millis = within(prng, &(1_000..10_000));
    match prng.below(6) {
        0 => Fault::SlowMachine { work_millis_min: *prng.pick(&[50, 200, 600]), millis },
        1 => Fault::SlowSnapshotStore { work_millis_min: *prng.pick(&[500, 3_000]), millis },
        2 | 3 => random_damage(prng),
        _ => Fault::LateOffers { millis },
    }
}

fn random_damage(prng: &mut Prng) -> Fault {
    if prng.one_in(2) { Fault::DamageSnapshots } else { Fault::DeleteSnapshots }
}
