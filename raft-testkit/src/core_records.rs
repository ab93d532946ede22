//! What a trace records of the inputs and effects of a core.

use raft_core::{Event, Input, Persist, RoleCause, SendOutcome, SnapshotTaken};

use crate::trace::record::{EntryView, MembershipView, RecordKind, ResetView, Vote};

/// The record of an event. `None` if the host has a record of its own for it, or if it shows in the state
/// that every record has. A change of the role has its own record, with the role before.
pub(crate) fn event_kind(event: Event) -> Option<RecordKind> {
    let kind = match event {
        Event::MembershipInForce { version, membership } => {
            let membership = MembershipView::of(&membership);
            RecordKind::MembershipInForce { version, membership }
        }
        Event::AcknowledgementFell { follower, from, to } => {
            RecordKind::AcknowledgementFell { follower, from, to }
        }
        Event::SettingsContradicted { rule, .. } => {
            RecordKind::SettingsContradicted { rule: rule.to_string() }
        }
        Event::Truncated { from, last } => RecordKind::Truncated { from, last },
        Event::SnapshotInstalled { last, keeps_later_entries, .. } => {
            RecordKind::SnapshotInstalled { last, keeps_later_entries }
        }
        Event::SnapshotDiscarded { last } => RecordKind::SnapshotDiscarded { last },
        Event::ApplyRetried { index } => RecordKind::ApplyRetried { index },
        Event::MessageRefused { reason, .. } => {
            RecordKind::MessageRefused { why: reason.to_string() }
        }
        Event::TransferStarted { to } => RecordKind::TransferStarted { to },
        Event::TransferCompleted { leader, term } => RecordKind::TransferCompleted { leader, term },
        Event::TransferFailed { to, failure } => {
            RecordKind::TransferFailed { to, why: failure.to_string() }
        }
        Event::RoleChanged { .. }
        | Event::ApplyFailed { .. }
        | Event::LeaderDiscovered { .. }
        | Event::TermEntered { .. }
        | Event::FollowerSilent { .. }
        | Event::FollowerResponds { .. }
        | Event::Compacted { .. }
        | Event::SnapshotSending { .. }
        | Event::SnapshotSent { .. } => return None,
        unknown => panic!("this event has no record in traces: {unknown:?}"),
    };
    Some(kind)
}

/// The record of a write that a node submits to its disk.
pub(crate) fn persist_kind(change: &Persist) -> RecordKind {
    RecordKind::PersistStarted {
        persist: change.id,
        reset: change.reset.as_ref().map(ResetView::of),
        truncate_from: change.truncate_from,
        entries: change.entries.iter().map(EntryView::of).collect(),
        vote: change.hard_state.map(|state| Vote { term: state.term, voted_for: state.voted_for }),
    }
}

/// Why a node changed its role, in a few words.
pub(crate) const fn cause_text(cause: RoleCause) -> &'static str {
    match cause {
        RoleCause::Started => "started",
        RoleCause::ElectionTimeout => "election timeout",
        RoleCause::Requested => "requested",
        RoleCause::TransferRequested => "leadership is transferred to it",
        RoleCause::PreVoteWon => "pre-vote won",
        RoleCause::ElectionWon => "election won",
        RoleCause::ElectionLost => "election lost",
        RoleCause::VoteGranted => "granted its vote",
        RoleCause::HigherTerm => "higher term",
        RoleCause::LeaderDiscovered => "leader discovered",
        RoleCause::QuorumLost => "no contact with a quorum",
        RoleCause::StorageStalled => "disk stalled",
        RoleCause::Removed => "removed from the membership",
        RoleCause::Forced => "forced by the test",
        RoleCause::Witness => "a witness with nothing to send",
        _ => panic!("this cause of a role has no text in traces"),
    }
}

/// The record of an input other than a message. `None` for the requests of clients, and for what the state
/// after it shows.
pub(crate) fn input_kind(input: &Input) -> Option<RecordKind> {
    let action = |action: &str| RecordKind::TestAction { action: action.to_owned() };
    let kind = match input {
        Input::Tick => RecordKind::TimerFired,
        Input::Persisted(persist) => RecordKind::PersistDone { persist: *persist },
        Input::EntriesFetched(fetched) => {
            RecordKind::EntriesFetched { from: fetched.from, count: fetched.entries.len() as u64 }
        }
        Input::Applied(index) => RecordKind::Applied { index: *index },
        Input::ApplyFailed(failure) => {
            RecordKind::ApplyFailed { index: failure.index, reason: failure.reason.clone() }
        }
        Input::SnapshotTaken(SnapshotTaken::Durable { last }) => {
            RecordKind::SnapshotTaken { last: *last }
        }
        Input::SnapshotTaken(SnapshotTaken::Failed) => action("the snapshot failed"),
        Input::SnapshotSent(sent) => RecordKind::SnapshotSent {
            to: sent.to,
            last: sent.last,
            delivered: sent.outcome == SendOutcome::Delivered,
        },
        Input::ChangeMembership(_) => action("change the membership"),
        Input::Campaign => action("campaign"),
        Input::StepDown => action("step down"),
        Input::TransferLeadership { .. } => action("transfer the leadership"),
        Input::Compact => action("compact"),
        Input::PeerUnreachable(peer) => action(&format!("node {peer} is unreachable")),
        Input::AcceptForwarded(accepts) => action(&format!("accept forwarded commands: {accepts}")),
        Input::Propose(_) | Input::Read { .. } | Input::DurablyApplied(_) | Input::Message(_) => {
            return None;
        }
    };
    Some(kind)
}
