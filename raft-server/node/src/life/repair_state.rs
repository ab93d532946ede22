//! What a node concludes about its own repair from its log and from the introductions of its peers.

use raft_core::Membership;

use super::gate::Gate;
use super::introduction::Introduction;
use super::own::Own;
use super::repair_request::{Answer, Request};
use crate::history::repair::{Repair, RepairObstacle, RepairState, Stage};

/// How far this node is with its own repair, if it needs one.
pub(super) fn state_of(own: &Own, gate: &Gate) -> Option<RepairState> {
    let this = &own.description;
    let peers = || gate.introduced().map(|it| it.0).filter(|it| it.sender.cluster == this.cluster);
    let is_last = |peer: &Introduction| matches!(peer.repair.answer, Some(Answer::Last(it)) if it != this.incarnation);
    let waiting = || {
        let is_refused = peers().any(is_last);
        let blocked = RepairState::Blocked(RepairObstacle::KeepsFailing);
        if is_refused { blocked } else { RepairState::Waiting }
    };
    if let Some(Request::SetAside(history)) = own.repair_request {
        let is_own =
            |peer: &&Introduction| peer.sender.history.as_ref().is_some_and(|it| it.id == history);
        let bound = || peers().filter(|it| it.sender.is_bound);
        let agreed = Some(Answer::Agreed(this.incarnation));
        // Members that have not learned of a recovery may still agree. The data may be the last copy of their writes.
        let is_left_behind = peers().any(|it| it.sender.was_recovered_from(history));
        return Some(if is_left_behind {
            RepairState::Blocked(RepairObstacle::OtherHistory)
        } else if bound().filter(is_own).any(|it| it.repair.answer == agreed) {
            RepairState::Agreed
        } else if bound().next().is_some() && !bound().any(|it| is_own(&it)) {
            RepairState::Blocked(RepairObstacle::OtherHistory)
        } else {
            waiting()
        });
    }
    let is_unfinished = |membership: &Membership| {
        let repair = Repair::all_in(membership).remove(&this.node);
        repair.is_some_and(|it| (it.stage, it.asker) == (Stage::Begun, this.incarnation))
    };
    if is_unfinished(&own.in_force.1)
        || own.committed.as_ref().is_some_and(|it| is_unfinished(&it.1))
    {
        return Some(RepairState::CatchingUp);
    }
    let has_predecessor = peers().any(|peer| {
        let pinned = peer.receiver.member.and_then(|it| it.incarnation);
        pinned.is_some_and(|it| it != this.incarnation)
    });
    let replays = own.in_force.1.incarnation(this.node).is_some_and(|it| it != this.incarnation);
    own.repair_request?;
    has_predecessor.then(waiting).or_else(|| replays.then_some(RepairState::CatchingUp))
}
