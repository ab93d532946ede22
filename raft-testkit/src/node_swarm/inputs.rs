//! The table of what the runs of whole nodes generate.

use raft_core::{Membership, MembershipChange, PromoteWhen};

use super::plan::Fault;
use crate::input_table::input_table;

input_table! {
    /// How often the runs of a [`NodeSwarm`](super::NodeSwarm) generated each class of inputs.
    NodeInputs {
        "fault" {
            "kind" {
                crashed: "a process crashes",
                shut_down: "a process is shut down",
                paused: "a process is paused",
                slow_disk: "a disk is slow",
                hanging_disk: "a disk hangs",
                hanging_machine: "a state machine hangs",
                clock_jumped: "a clock jumps",
                clock_drifted: "a clock runs at another rate",
                cut_one_way: "links are cut in one direction",
                cut_both_ways: "links are cut in both directions",
                held_back: "links hold messages back",
                unordered: "a network without connections",
                narrow: "a network with a low bandwidth",
                transferred: "a transfer of the leadership",
                slow_machine: "a state machine stays slow",
                slow_snapshot_store: "a snapshot store stays slow",
                damaged_snapshots: "snapshots are damaged",
                deleted_snapshots: "snapshots are deleted",
                failing_call: "a call of a port fails",
                little_space: "a disk has little free space",
                full_disk: "a disk is full",
                corrupt_transfers: "snapshots are altered on their way",
                repeated_reports: "a write is reported again",
                offered_late: "an offer of a snapshot arrives late",
            }
            "time until a process starts again" {
                restarted_soon: "less than an election timeout",
                restarted_late: "longer",
            }
        }
        "change of the membership" {
            "kind" {
                add_learner: "add a learner",
                promote_now: "promote a learner now",
                promote_caught_up: "promote a learner that has caught up",
                demote: "demote a voter",
                remove: "remove a member",
                replace: "replace a member",
                update_addresses: "update addresses",
                set_priority: "set a priority",
                update_settings: "update the settings",
                set_members: "set all members",
                removed_before_change: "remove a voter, and make another change at once",
            }
            "required version" {
                version_none: "none",
                version_present: "the present one",
                version_earlier: "an earlier one",
                version_uncommitted: "that of an uncommitted membership",
            }
            "incarnation" {
                incarnation_none: "none",
                incarnation_present: "the present one",
                incarnation_later: "a later one of a member",
                incarnation_later_in_set: "a later one of a member, among all members",
            }
            "outcome" {
                change_committed: "committed",
                change_refused: "refused",
                change_unknown: "unknown",
            }
        }
        "replacement of a node" {
            "admission of the new one" {
                admitted_after: "after the loss of the disks",
                admitted_before: "before it",
                admitted_in_set: "with all members",
            }
        }
        "operation in steps" {
            "ends" {
                steps_complete: "after its last step",
                steps_partial: "after a part of them",
            }
        }
        "memberships of two terms" {
            "indexes" {
                rivals_differ: "different ones",
                rivals_equal: "the same one",
            }
            "the uncommitted one is replaced by" {
                rival_truncated: "entries",
                rival_in_snapshot: "a snapshot",
                rival_in_snapshot_equal: "a snapshot with a membership of the same index",
            }
            "leader that replaces it" {
                rival_leads: "a member of the uncommitted one",
                rival_stranger_leads: "a node that it does not name",
            }
        }
        "log and state" {
            "compaction at" {
                compact_leader: "a leader",
                compact_follower: "a follower",
                compact_changing: "a node with an uncommitted membership",
            }
            "snapshot taken at" {
                capture_leader: "a leader",
                capture_follower: "a follower",
                capture_changing: "a node with an uncommitted membership",
            }
        }
    }
}

/// Counts the classes of a fault.
pub(super) fn count_fault(inputs: &mut NodeInputs, fault: &Fault) {
    const SOON_MILLIS: u64 = 150;
    let down_millis = match fault {
        Fault::Crash { down_millis } => {
            inputs.crashed += 1;
            Some(*down_millis)
        }
        Fault::ShutDown { down_millis } => {
            inputs.shut_down += 1;
            Some(*down_millis)
        }
        Fault::Pause { .. } => count(&mut inputs.paused),
        Fault::SlowDisk { .. } => count(&mut inputs.slow_disk),
        Fault::HangDisk { .. } => count(&mut inputs.hanging_disk),
        Fault::HangMachine { .. } => count(&mut inputs.hanging_machine),
        Fault::Clock { jump_millis, percent } => {
            inputs.clock_jumped += u64::from(*jump_millis > 0);
            inputs.clock_drifted += u64::from(*percent != 100);
            None
        }
        Fault::Cut { both_directions: false, .. } => count(&mut inputs.cut_one_way),
        Fault::Cut { both_directions: true, .. } => count(&mut inputs.cut_both_ways),
        Fault::HoldBack { .. } => count(&mut inputs.held_back),
        Fault::Network { conditions } => {
            inputs.unordered += u64::from(!conditions.is_ordered);
            inputs.narrow += u64::from(conditions.bytes_per_second.is_some());
            None
        }
        Fault::Transfer => count(&mut inputs.transferred),
        Fault::SlowMachine { .. } => count(&mut inputs.slow_machine),
        Fault::SlowSnapshotStore { .. } => count(&mut inputs.slow_snapshot_store),
        Fault::DamageSnapshots => count(&mut inputs.damaged_snapshots),
        Fault::DeleteSnapshots => count(&mut inputs.deleted_snapshots),
        Fault::FailNext { .. } => count(&mut inputs.failing_call),
        Fault::FullDisk { free_bytes: 0, .. } => count(&mut inputs.full_disk),
        Fault::FullDisk { .. } => count(&mut inputs.little_space),
        Fault::CorruptTransfers { .. } => count(&mut inputs.corrupt_transfers),
        Fault::ReportAgain { .. } => count(&mut inputs.repeated_reports),
        // What they request or deliver is counted when that happens.
        Fault::Demote { .. }
        | Fault::Remove { .. }
        | Fault::Compact
        | Fault::LoseDisks { .. }
        | Fault::Replace { .. }
        | Fault::Request { .. }
        | Fault::Rival { .. }
        | Fault::FallBehind { .. }
        | Fault::LateOffers { .. }
        | Fault::Capture => None,
    };
    if let Some(millis) = down_millis {
        inputs.restarted_soon += u64::from(millis < SOON_MILLIS);
        inputs.restarted_late += u64::from(millis >= SOON_MILLIS);
    }
}

const fn count(class: &mut u64) -> Option<u64> {
    *class += 1;
    None
}

/// Counts the classes of a request.
pub(super) fn count_change(
    inputs: &mut NodeInputs,
    change: &MembershipChange,
    membership: &Membership,
) {
    let mut named = None;
    let kind = match change {
        MembershipChange::AddLearner { node, info } => {
            named = Some((*node, info.incarnation));
            &mut inputs.add_learner
        }
        MembershipChange::Promote { when: PromoteWhen::Now, .. } => &mut inputs.promote_now,
        MembershipChange::Promote { when: PromoteWhen::CaughtUp, .. } => {
            &mut inputs.promote_caught_up
        }
        MembershipChange::Demote { .. } => &mut inputs.demote,
        MembershipChange::Remove { .. } => &mut inputs.remove,
        MembershipChange::Replace { node, incarnation } => {
            named = Some((*node, Some(*incarnation)));
            &mut inputs.replace
        }
        MembershipChange::UpdateAddresses { .. } => &mut inputs.update_addresses,
        MembershipChange::SetPriority { .. } => &mut inputs.set_priority,
        MembershipChange::UpdateSettings { .. } => &mut inputs.update_settings,
        MembershipChange::Set { nodes, .. } => {
            let later = nodes.iter().filter(|(node, info)| {
                let admitted = membership.incarnation(**node);
                admitted.is_some() && info.incarnation > admitted
            });
            inputs.incarnation_later_in_set += later.count() as u64;
            &mut inputs.set_members
        }
    };
    *kind += 1;
    match named {
        Some((_, None)) => inputs.incarnation_none += 1,
        Some((node, incarnation)) if membership.incarnation(node).is_some() => {
            if incarnation > membership.incarnation(node) {
                inputs.incarnation_later += 1;
            } else {
                inputs.incarnation_present += 1;
            }
        }
        Some(_) | None => {}
    }
}
