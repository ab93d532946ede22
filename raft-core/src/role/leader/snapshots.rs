//! Followers that need compacted entries get a snapshot (Raft §7).

use core::time::Duration;

use crate::effect::Effect;
use crate::event::Event;
use crate::input::{SendOutcome, SnapshotSent};
use crate::message::{Body, InstallSnapshot};
use crate::progress::{Progress, ReplicationMode, Stage};
use crate::state::first_state::base_for;
use crate::state::{NodeState, Retention};
use crate::types::{LogId, LogIndex, NodeId, Round};

/// A follower without contact for this long is away: it may not return. A restart takes less.
const AWAY_AFTER: Duration = Duration::from_secs(60);

/// Sends a follower a snapshot if it needs one, responds, and none is on its way. Returns whether
/// the follower needs one: then it gets no entries.
#[inline]
pub(super) fn replicate_by_snapshot(
    state: &mut NodeState,
    peer: NodeId,
    progress: &mut Progress,
    round: Round,
) -> bool {
    let needs_compacted = progress.next_index <= base_for(peer, state.log(), &state.memberships);
    if needs_compacted && !matches!(progress.mode, ReplicationMode::Snapshot(_)) {
        progress.begin_snapshot();
    }
    let ReplicationMode::Snapshot(snapshot) = &mut progress.mode else { return false };
    if progress.is_witness || state.is_witness() {
        // A witness gets a position instead, and has no snapshot to send.
        return true;
    }
    if state.is_recent(progress.last_contact)
        && snapshot.is_due(state.now())
        && let Some(last) = send_snapshot(state, peer, round)
    {
        snapshot.stage = Stage::Sending { last };
    }
    true
}

/// Sends the latest snapshot with its configuration, if a transfer can begin.
#[cold]
fn send_snapshot(state: &mut NodeState, to: NodeId, round: Round) -> Option<LogId> {
    let last = state.begin_snapshot_transfer(to)?;
    let in_force = state.memberships.at(last.index);
    let (membership_index, membership) =
        in_force.expect("the configuration in force at the base of the log is known");
    let membership = membership.clone();
    let install = InstallSnapshot { last, membership_index, membership, round };
    let message = state.message(to, Body::InstallSnapshot(install));
    state.effects.push(Effect::SendSnapshot(message));
    state.effects.event(Event::SnapshotSending { to, last });
    Some(last)
}

/// The follower responds again after an election timeout without a response. The next
/// attempt is made at once: the earlier ones failed because it did not respond.
pub(super) fn on_contact_regained(progress: &mut Progress) {
    progress.position = LogIndex::ZERO;
    if let ReplicationMode::Snapshot(snapshot) = &mut progress.mode {
        snapshot.end_pause();
    }
}

/// There is no snapshot to send: a follower that waits for one retries later.
pub(super) fn on_no_snapshot(state: &NodeState, progress: &mut Progress) {
    if let ReplicationMode::Snapshot(snapshot) = &mut progress.mode
        && snapshot.stage == Stage::Waiting
    {
        snapshot.on_failed(state.now());
    }
}

/// The follower rejects appends after a snapshot was delivered to it. Its log ends at most at
/// `hint`: either the snapshot is lost, or the leader's log was compacted past it.
pub(super) fn on_delivered_in_vain(state: &NodeState, progress: &mut Progress, hint: LogIndex) {
    if let ReplicationMode::Snapshot(snapshot) = &mut progress.mode
        && !snapshot.restart_if_covered(hint)
    {
        snapshot.on_failed(state.now());
    }
}

/// A transfer to this follower has ended. One of an earlier leadership has no effect but that the
/// next one may begin.
pub(super) fn on_sent(
    state: &NodeState,
    progress: &mut Progress,
    sent: SnapshotSent,
    round: Round,
) {
    let ReplicationMode::Snapshot(snapshot) = &mut progress.mode else { return };
    if snapshot.stage != (Stage::Sending { last: sent.last }) {
        return;
    }
    match sent.outcome {
        SendOutcome::Delivered => {
            // Appends of the next round are sent after the delivery.
            snapshot.stage = Stage::Installing { last: sent.last, round: round.next() };
        }
        SendOutcome::Failed => snapshot.on_failed(state.now()),
    }
}

/// The entries that this follower needs.
pub(in crate::role::leader) fn retention_for(
    state: &NodeState,
    progress: &Progress,
) -> Option<Retention> {
    if progress.is_witness {
        return None;
    }
    let after = match &progress.mode {
        ReplicationMode::Probe { .. } | ReplicationMode::Replicate { .. } => {
            if progress.behind_snapshot_until.is_none() {
                let bytes_max = state.config().compaction.follower_bytes_max;
                return Some(Retention { after: progress.match_index, bytes_max });
            }
            progress.match_index
        }
        ReplicationMode::Snapshot(snapshot) => match snapshot.stage {
            // Once the log begins after it, the follower needs another one.
            Stage::Sending { last } | Stage::Installing { last, .. } => {
                (last.index >= state.log().base().index).then_some(last.index)?
            }
            Stage::Waiting | Stage::Failed { .. } => {
                state.snapshots.pinned_index(state.log().terms())?
            }
        },
    };
    let is_away = state.now().since(progress.last_contact) > AWAY_AFTER;
    Some(Retention { after, bytes_max: state.snapshots.log_bytes_max(state.config(), is_away) })
}
