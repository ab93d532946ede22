//! The entries that change the description of a shard, and their rules. Pure.
//!
//! Each step names the version or the attempt that it belongs to, so a repeated or delayed step has no effect.

use raft_core::{GroupId, Incarnation, LogId, LogIndex, Membership, NodeId};
use serde::{Deserialize, Serialize};

use super::shard::{Change, Merge, Move, Shard};

/// Variants keep their positions.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) enum Step {
    /// Begins an operation in an idle shard of this version.
    Begin(LogIndex, Operation),
    /// Ends the split, the move or the aborted merge of a shard of this version.
    End(LogIndex),
    /// Aborts the merge or the move that this entry has begun.
    Abort(LogIndex),
    Freeze(Merge),
    /// Ends the freeze of a source, or prevents it.
    Thaw(Merge),
    /// This member of the target has the frozen source on its disk. The last report completes the merge.
    Ready(Merge, NodeId, Incarnation),
    /// Deletes the data of an idle shard of this version. Only a managed shard knows it.
    Drop(LogIndex),
    /// Lets a dropped shard of this version serve again.
    Reopen(LogIndex),
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) enum Operation {
    Split { at: Vec<u8>, child: GroupId },
    Merge { source: Box<Shard> },
    Move { from: NodeId, to: NodeId },
}

/// The shard after the step in the entry `id`; `None` if the step has no effect.
pub(super) fn after_step(shard: &Shard, step: &Step, id: LogId) -> Option<Shard> {
    let mut next = Shard { version: id.index, ..shard.clone() };
    match (step, &mut next.change) {
        (Step::Begin(version, operation), _) if *version == shard.version && shard.is_idle() => {
            next.since = id;
            next.change = Some(begin(&mut next, operation)?);
        }
        (
            Step::End(version),
            Some(Change::Splitting(_) | Change::Aborting(_) | Change::Moving(_)),
        ) if *version == shard.version => next.change = None,
        (Step::Abort(since), Some(Change::Merging { merge, .. }))
            if *since == shard.since.index =>
        {
            next.change = Some(Change::Aborting(*merge));
        }
        (Step::Abort(since), Some(Change::Moving(it))) if *since == shard.since.index => {
            it.is_aborted = true
        }
        (Step::Freeze(merge), None) if merge.source_version == shard.version => {
            (next.change, next.since) = (Some(Change::Frozen(*merge)), id);
        }
        (Step::Thaw(merge), _)
            if merge.source_version == shard.version || shard.frozen() == Some(*merge) =>
        {
            next.change = None;
        }
        (
            Step::Ready(of, node, incarnation),
            Some(Change::Merging { merge, end, epoch, awaited }),
        ) if of == merge && shard.incarnation(*node) == Some(*incarnation) => {
            awaited.take(node)?;
            if awaited.is_empty() {
                (next.keys.end, next.epoch) = (end.take(), *epoch);
                next.change = None;
            }
        }
        (Step::Drop(version) | Step::Reopen(version), None)
            if *version == shard.version && shard.is_idle() => {}
        _ => return None,
    }
    Some(next)
}

/// The shard after a membership entry. Other members abort a merge, because a new member lacks the source.
pub(super) fn after_membership(shard: &Shard, membership: &Membership, id: LogId) -> Shard {
    let next = Shard::new(shard.group, shard.keys.clone(), id, membership);
    let aborted = shard.merging().filter(|_| next.seats != shard.seats || next.is_joint);
    let change = aborted.map(Change::Aborting).or_else(|| shard.change.clone());
    Shard { epoch: shard.epoch, since: shard.since, change, ..next }
}

fn begin(shard: &mut Shard, operation: &Operation) -> Option<Change> {
    match *operation {
        Operation::Split { ref at, child } => (shard.keys.can_split_at(at) && child != shard.group)
            .then(|| {
                shard.keys.end = Some(at.clone());
                shard.epoch = shard.epoch.saturating_add(1);
                Change::Splitting(child)
            }),
        Operation::Merge { ref source } => {
            let fits = shard.keys.ends_at(&source.keys.start)
                && source.is_idle()
                && shard.is_aligned_with(source);
            fits.then(|| Change::Merging {
                merge: Merge {
                    target: shard.group,
                    attempt: shard.version,
                    source: source.group,
                    source_version: source.version,
                },
                end: source.keys.end.clone(),
                epoch: shard.epoch.max(source.epoch).saturating_add(1),
                awaited: shard.members().collect(),
            })
        }
        Operation::Move { from, to } => {
            let it = Move { from, to, adds: !shard.has(to), is_aborted: false };
            (shard.has(from) && from != to).then_some(Change::Moving(it))
        }
    }
}

#[cfg(test)]
mod tests {
    use raft_core::Term;

    use super::super::keys::KeyRange;
    use super::*;

    fn members(count: u64) -> Membership {
        let mut membership = Membership::of_voters((1..=count).map(NodeId));
        for node in membership.members() {
            membership.nodes.entry(node).or_default().incarnation = Some(Incarnation(1));
        }
        membership
    }

    fn next_id(shard: &Shard) -> LogId {
        LogId::new(Term(1), shard.version.next())
    }

    fn after(shard: &Shard, step: &Step) -> Option<Shard> {
        after_step(shard, step, next_id(shard))
    }

    /// A target that has begun a merge, and its source.
    fn merging() -> (Shard, Shard, Merge) {
        let shard = |group, keys| Shard {
            history: Some(group),
            ..Shard::new(GroupId(group), keys, LogId::FIRST_STATE, &members(2))
        };
        let (target, source) =
            (shard(1, KeyRange::new(b"a", b"m")), shard(2, KeyRange::new(b"m", b"z")));
        let operation = Operation::Merge { source: Box::new(source.clone()) };
        let target = after(&target, &Step::Begin(target.version, operation)).unwrap();
        let merge = target.merging().unwrap();
        (target, source, merge)
    }

    /// The target has ended the attempt by then, so nothing would thaw the source.
    #[test]
    fn freeze_that_arrives_after_the_thaw_has_no_effect() {
        let (_, source, merge) = merging();
        let thawed = after(&source, &Step::Thaw(merge)).unwrap();
        assert_eq!(after(&thawed, &Step::Freeze(merge)), None);
    }

    #[test]
    fn merge_needs_one_report_of_each_member_for_this_attempt() {
        let (target, _, merge) = merging();
        let ready =
            |merge, node, incarnation| Step::Ready(merge, NodeId(node), Incarnation(incarnation));
        let target = after(&target, &ready(merge, 1, 1)).unwrap();
        let earlier = Merge { attempt: LogIndex::ZERO, ..merge };
        for step in [ready(merge, 1, 1), ready(merge, 2, 2), ready(earlier, 2, 1)] {
            assert_eq!(after(&target, &step), None);
        }
        let merged = after(&target, &ready(merge, 2, 1)).unwrap();
        assert_eq!(merged.keys, KeyRange::new(b"a", b"z"));
        assert_eq!(after(&merged, &Step::Abort(merge.attempt)), None);
    }

    #[test]
    fn only_other_members_abort_a_merge() {
        let (target, _, merge) = merging();
        let with = |count| after_membership(&target, &members(count), next_id(&target)).change;
        assert_eq!(with(2), target.change);
        assert_eq!(with(3), Some(Change::Aborting(merge)));
    }

    #[test]
    fn joint_membership_delays_a_split_and_a_lagging_parent_does_not_supersede_its_child() {
        let (_, parent, _) = merging();
        let split =
            Step::Begin(parent.version, Operation::Split { at: b"p".into(), child: GroupId(3) });
        assert_eq!(after(&Shard { is_joint: true, ..parent.clone() }, &split), None);
        let child = Shard {
            group: GroupId(3),
            keys: KeyRange::new(b"p", b"z"),
            ..after(&parent, &split).unwrap()
        };
        assert!(!parent.supersedes(&child));
    }
}
