//! The next step of a split, a merge or a move. Each follows from committed state, so any leader continues after a crash.

use std::collections::BTreeSet;
use std::sync::Arc;

use raft_core::{GroupId, LogId, NodeId, RoleKind, Status};
use raft_server_node::NodeHandle;
use tokio::time::{Instant, timeout};

use super::format::{Request, ShardNote, encode};
use super::local::Local;
use super::members::settle;
use super::moves::Goal;
use super::shard::{Change, Shard};
use super::steps::{Step, after_step};
use crate::error::describe;
use crate::replacement::Next;

/// The name by which log filters select this file.
const TARGET: &str = "raft_server::groups::shards";

/// A merge is aborted after so many election timeouts, because its source refuses requests meanwhile.
const MERGE_TIMEOUTS: u32 = 5;
/// The listed hosts that get a member's notes at a time, beside the members of its shard.
const OTHER_HOSTS: usize = 4;

/// Does what is due for a member. Returns whether to look at it again after a heartbeat interval.
pub(super) async fn attend(local: &Arc<Local>, group: GroupId) -> bool {
    if let Err(error) = Box::pin(settle(local, group)).await {
        tracing::warn!(target: TARGET, %group, error = describe(&error), "the member of a shard is not created or removed yet");
        return false;
    }
    let shard = local.table().shard(group).cloned();
    let Some((shard, handle)) = shard.zip(local.parts.registry.handle(group)) else { return false };
    let pair = shard.partner().into_iter().flat_map(|partner| [group, partner]);
    pair.filter_map(|it| local.fact(it)).for_each(|fact| local.table().learn(&fact));
    let leads = handle.leadership().leader == Some(local.node());
    let (report, step) = (report(local, &shard), leader_step(local, &shard));
    let is_busy = shard.change.is_some() || step.is_some();
    let work = async {
        if let Some(step) = step.filter(|_| leads).or(report) {
            propose(&handle, step).await;
        } else if leads && shard.change.is_some() {
            send_notes(local, group, true);
            hasten_child(local, &shard).await;
            if shard.moving().is_some() {
                advance_move(local, &handle).await;
            }
        }
    };
    let _ = timeout(local.parts.settings.election_timeout_min, work).await;
    is_busy
}

/// Asks other hosts about a shard. With `leads`, tells them about it instead, and asks about its partner.
pub(super) fn send_notes(local: &Local, group: GroupId, leads: bool) {
    let (pause, listed) =
        (local.parts.settings.heartbeat_interval / 2, local.parts.watcher.wires.listed_peers());
    let fact = local.fact(group).filter(|_| leads);
    let mut table = local.table();
    let Some(member) = table.members.get_mut(&group) else { return };
    if member.record.is_replaced() || leads && member.sent_at.is_some_and(|at| at.elapsed() < pause)
    {
        return;
    }
    member.sent_at = Some(Instant::now());
    member.next_host = (member.next_host + OTHER_HOSTS) % listed.len().max(1);
    let rivals = if leads { Vec::new() } else { std::mem::take(&mut member.rivals) };
    let shard = &member.record.shard;
    let others =
        listed.iter().copied().cycle().skip(member.next_host).take(OTHER_HOSTS).chain(rivals);
    let hosts =
        BTreeSet::from_iter(shard.members().chain(shard.moving().map(|it| it.to)).chain(others));
    let question = if leads {
        shard.partner().map(|partner| ShardNote::Ask(partner, None))
    } else {
        Some(ShardNote::Ask(group, Some(shard.keys.start.clone())))
    };
    let history = shard.history.filter(|_| !leads);
    let of_merge = history.map(|it| ShardNote::AskIfMerged(it, shard.keys.start.clone()));
    drop(table);
    for note in
        of_merge.into_iter().chain(question).chain(fact.map(|it| ShardNote::Tell(Box::new(it))))
    {
        hosts.iter().for_each(|&host| local.send(host, &note));
    }
}

/// The report of a target's member that the source is frozen on its host.
fn report(local: &Local, shard: &Shard) -> Option<Step> {
    let table = local.table();
    let merge = table.source_of(shard.group)?.frozen()?;
    let incarnation = table.members.get(&shard.group)?.record.incarnation;
    effective(shard, Step::Ready(merge, local.node(), incarnation))
}

fn leader_step(local: &Local, shard: &Shard) -> Option<Step> {
    let table = local.table();
    let member = table.members.get(&shard.group)?;
    let partner = member.partner.as_ref().filter(|it| Some(it.shard.group) == shard.partner());
    let end = Step::End(shard.version);
    match shard.change {
        // An entry of the child is committed, so a quorum has the data before it.
        Some(Change::Splitting(_)) => (partner?.applied > shard.since.index).then_some(end),
        Some(Change::Merging { merge, .. }) => {
            let time_max = local.parts.settings.election_timeout_min.saturating_mul(MERGE_TIMEOUTS);
            let source = partner.map(|it| &it.shard).filter(|it| it.version > merge.source_version);
            let has_changed =
                source.is_some_and(|it| it.has_declined(merge) || !it.is_aligned_with(shard));
            (has_changed || member.begun_at.elapsed() > time_max)
                .then_some(Step::Abort(merge.attempt))
        }
        Some(Change::Aborting(merge)) => partner?.shard.has_declined(merge).then_some(end),
        Some(Change::Moving(_)) => None,
        // Only the log of the target decides. A source never thaws by itself.
        Some(Change::Frozen(_)) | None => match *member.target.as_ref()?.shard.change.as_ref()? {
            Change::Merging { merge, .. } => effective(shard, Step::Freeze(merge)),
            Change::Aborting(merge) => effective(shard, Step::Thaw(merge)),
            Change::Splitting(_) | Change::Frozen(_) | Change::Moving(_) => None,
        },
    }
}

fn effective(shard: &Shard, step: Step) -> Option<Step> {
    after_step(shard, &step, LogId::ORIGIN).map(|_| step)
}

/// The description shows the outcome.
async fn propose(handle: &NodeHandle, step: Step) {
    let _ = handle.propose(encode(&Request::Step(step)).into()).await;
}

/// The preferred leader of a child campaigns at once. If it lags in the parent, the parent's leader steps in.
async fn hasten_child(local: &Local, parent: &Shard) {
    let Some(Change::Splitting(child)) = parent.change else { return };
    let waited = local.table().members.get(&parent.group).map(|it| it.begun_at.elapsed());
    let settings = &local.parts.settings;
    // Later the timers of the child take over: a round trip may be longer than the time between two of these calls.
    if waited.is_some_and(|it| {
        (settings.heartbeat_interval..settings.election_timeout_min).contains(&it)
    }) && let Some(child) = local.parts.registry.handle(child)
        && child.leadership().term == parent.since.term
    {
        child.campaign().await;
    }
}

/// It forwards no request: another leader may have ended the move.
async fn advance_move(local: &Local, handle: &NodeHandle) -> Option<()> {
    let (group, raft) = (handle.identity().group, handle.status().await.raft);
    let (shard, goal, mut replacement) = {
        let mut table = local.table();
        let member = table.members.get_mut(&group).filter(|_| raft.role == RoleKind::Leader)?;
        let (shard, mover) = (&member.record.shard, member.mover.as_mut()?);
        let is_here = shard.moving()?.to == local.node();
        let destination =
            if is_here { Some(member.record.incarnation) } else { member.destination };
        let goal = mover.is_informed(shard, &raft).then(|| mover.goal(shard, destination))??;
        (shard.clone(), goal, mover.replacement)
    };
    let goal = match goal {
        Goal::Replace(destination, None) if is_needed(handle, &raft, destination).await => {
            Goal::End
        }
        Goal::Replace(..) | Goal::End => goal,
    };
    let Goal::Replace(from, to) = goal else {
        propose(handle, Step::End(shard.version)).await;
        return Some(());
    };
    let next = replacement.next(&local.parts, (group, &raft), from, to);
    {
        let mut table = local.table();
        let member = table.members.get_mut(&group).filter(|it| it.record.shard == shard)?;
        member.mover.as_mut()?.replacement = replacement;
    }
    match next {
        Next::Probe(host) => local.send(host, &ShardNote::Ask(group, None)),
        Next::Transfer(to) => drop(handle.transfer_leadership(to).await),
        Next::Change(it) => drop(handle.change_membership(it, Some(raft.if_version())).await),
    }
    Some(())
}

/// Whether an operator has promoted the destination, and the other voters have a quorum only with it.
async fn is_needed(leader: &NodeHandle, raft: &Status, destination: NodeId) -> bool {
    let voters = &raft.membership.voters;
    if !voters.contains(&destination) {
        return false;
    }
    let problems = leader.own_problems().await;
    completes_quorum(voters, destination, |voter| problems.iter().all(|it| it.node != Some(voter)))
}

fn completes_quorum(
    voters: &BTreeSet<NodeId>,
    voter: NodeId,
    is_available: impl Fn(NodeId) -> bool,
) -> bool {
    let others = voters.iter().filter(|&&it| it != voter && is_available(it)).count();
    is_available(voter) && 2 * others < voters.len()
}

#[cfg(test)]
mod tests {
    use super::{NodeId, completes_quorum};

    #[test]
    fn destination_stays_only_if_it_runs_and_the_others_need_it() {
        let stays = |voters: u64, missing: &[u64]| {
            let voters = (1..=voters).map(NodeId).collect();
            completes_quorum(&voters, NodeId(1), |it| !missing.contains(&it.get()))
        };
        assert!(stays(2, &[2]) && stays(3, &[2]) && stays(5, &[2, 3]));
        assert!(!stays(3, &[]) && !stays(4, &[2]) && !stays(5, &[2]));
        assert!(!stays(3, &[1, 2]));
    }
}
