//! The rules for the repairs that leaders make by themselves.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use raft_core::{Incarnation, Input, Membership, MembershipChange, Node, NodeId, RoleKind, Term};

use super::setup::ELECTION_MILLIS_MIN;

/// Ten of the shortest election timeouts, less the time between the driver's reading of the clock and this one.
const SILENCE_MIN: Duration = Duration::from_millis(ELECTION_MILLIS_MIN * 9);
/// A repair keeps its turn at least for so long.
const TURN_MIN: Duration = Duration::from_millis(ELECTION_MILLIS_MIN * 99);

/// What has happened about the repairs of one cluster.
#[derive(Default)]
pub(super) struct Repairs {
    /// The stand-ins whose agreements are committed.
    pub(super) agreed: BTreeSet<(NodeId, Incarnation)>,
    /// The successors that an operator has tried to admit.
    pub(super) ordered: BTreeSet<(NodeId, Incarnation)>,
    /// The members that were voters when they were replaced, and have no vote again. True if no operator has done that.
    owed: BTreeMap<NodeId, bool>,
    /// By a leader, its term and a peer: the leader's clock when it last heard that peer. For itself: when it began to lead.
    heard: BTreeMap<(NodeId, Term, NodeId), Duration>,
    /// By a node and a member: the node's clock when its log first had the latest repair of that member.
    seen: BTreeMap<(NodeId, NodeId), (Recorded, Duration)>,
}

/// A repair in the record (docs/internals/peer-protocol.md).
#[derive(Clone, PartialEq, Debug)]
struct Recorded {
    stage: String,
    asker: Incarnation,
    gives_vote: bool,
    count: u8,
}

/// A rule, and what has broken it.
type Broken = (&'static str, String);

impl Repairs {
    /// The membership `after` is committed.
    pub(super) fn on_committed(
        &mut self,
        before: &Membership,
        after: &Membership,
    ) -> Result<(), Broken> {
        self.owed.retain(|&node, _| after.learners.contains(&node));
        for node in after.members() {
            let is_ordered =
                after.incarnation(node).is_some_and(|it| self.ordered.contains(&(node, it)));
            let is_replaced =
                before.incarnation(node).is_some_and(|it| Some(it) != after.incarnation(node));
            if is_replaced && (before.is_voter(node) || self.owed.contains_key(&node)) {
                self.owed.insert(node, !is_ordered && self.owed.get(&node).is_none_or(|&it| it));
            }
            let Some(repair) =
                recorded(after, node).filter(|it| Some(it) != recorded(before, node).as_ref())
            else {
                continue;
            };
            self.agreed.extend((repair.stage == "agreed").then_some((node, repair.asker)));
            let observed = || format!("node {node}: {repair:?}");
            if repair.gives_vote && !after.is_voter(node) && !self.owed.contains_key(&node) {
                return Err(("a repair gives a learner no vote", observed()));
            }
            if repair.count > 3 {
                return Err(("a member is repaired at most three times in a row", observed()));
            }
        }
        Ok(())
    }

    /// A core has handled an input, at this reading of its clock.
    pub(super) fn on_step(
        &mut self,
        clock: Duration,
        input: &Input,
        core: &Node,
    ) -> Result<(), Broken> {
        let (own, term, members) = (core.config().identity().node, core.term(), core.membership());
        let mut begun = None;
        for (node, repair) in
            members.members().into_iter().filter_map(|it| Some((it, recorded(members, it)?)))
        {
            if self.seen.get(&(own, node)).is_none_or(|it| it.0 != repair) {
                let is_new =
                    self.seen.get(&(own, node)).is_none_or(|it| it.0.asker != repair.asker);
                begun = if is_new { Some(node) } else { begun };
                self.seen.insert((own, node), (repair, clock));
            }
        }
        if core.role() != RoleKind::Leader {
            return Ok(());
        }
        let since = *self.heard.entry((own, term, own)).or_insert(clock);
        if let Input::Message(it) = input
            && members.incarnation(it.from) == Some(it.from_incarnation)
        {
            self.heard.insert((own, term, it.from), clock);
        }
        let Input::ChangeMembership(request) = input else { return Ok(()) };
        let Some(node) = begun.filter(|_| request.change.record().is_some()) else {
            let MembershipChange::Replace { node, incarnation } = request.change else {
                return Ok(());
            };
            let is_known = self.ordered.contains(&(node, incarnation))
                || recorded(core.committed_membership(), node)
                    .is_some_and(|it| it.asker == incarnation);
            return is_known
                .then_some(())
                .ok_or_else(|| ("a repair is recorded first", format!("node {node}")));
        };
        let silence =
            clock.saturating_sub(self.heard.get(&(own, term, node)).copied().unwrap_or(since));
        if silence < SILENCE_MIN {
            return Err((
                "only a silent predecessor is replaced",
                format!("node {node} for {silence:?}"),
            ));
        }
        let has_turn = |&other: &NodeId| {
            self.seen.get(&(own, other)).is_some_and(|(repair, at)| {
                let catches_up =
                    repair.stage == "begun" && members.incarnation(other) == Some(repair.asker);
                let is_earlier = self.seen.get(&(own, node)).is_some_and(|it| it.0.count == 1);
                catches_up
                    && is_earlier
                    && recorded(members, other).is_some()
                    && clock.saturating_sub(*at) < TURN_MIN / 2
            })
        };
        let other = members.members().into_iter().filter(|&it| it != node).find(has_turn);
        other.map_or(Ok(()), |other| {
            Err(("one member is repaired at a time", format!("nodes {other} and {node}")))
        })
    }

    /// The members that wait for the vote which a repair has taken.
    pub(super) fn owed(&self) -> impl Iterator<Item = NodeId> {
        self.owed.iter().filter(|it| *it.1).map(|it| *it.0)
    }
}

/// Whether the record has a repair of this member that has not ended.
pub(super) fn is_under_repair(membership: &Membership, node: NodeId) -> bool {
    recorded(membership, node).is_some_and(|it| it.stage != "done")
}

fn recorded(membership: &Membership, node: NodeId) -> Option<Recorded> {
    let record = membership.record()?;
    let [stage, _, asker, role, count] =
        Vec::from_iter(record.get(&format!("repair.{node}"))?.split(','))[..]
    else {
        return None;
    };
    let (asker, count) = (Incarnation(asker.parse().ok()?), count.parse().ok()?);
    Some(Recorded { stage: stage.to_owned(), asker, gives_vote: role != "learner", count })
}
