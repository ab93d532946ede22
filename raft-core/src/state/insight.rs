//! What the state of a node explains, whatever its role. Nothing here changes the state.

use alloc::vec::Vec;
use core::time::Duration;

use super::node_state::NodeState;
use crate::explain::{
    ApplyFinding, ApplyObstacle, CommitFinding, DiskFinding, Finding, LeaderFinding, ReadFinding,
    SilentNode, VoteRefusal, VoterSet,
};
use crate::membership::Participation;
use crate::quorum::majority_of;
use crate::types::{NodeId, Timestamp};

/// What the node waits for in every role, except for what concerns elections.
pub(crate) fn explain_any_role(state: &NodeState, now: Timestamp, findings: &mut Vec<Finding>) {
    findings.extend(
        state.agreement.contradiction().map(|found| LeaderFinding::Contradiction(found).into()),
    );
    let refused = state.observations.refused_messages(now);
    findings
        .extend(refused.map(|(from, reason, ago)| {
            LeaderFinding::MessagesRefused { from, reason, ago }.into()
        }));
    if state.persists.is_outstanding() {
        findings.push(
            DiskFinding::Busy {
                waiting: state.persists.waiting(now),
                stalled_after: state.config().stall_timeout(),
                persisted_index: state.log().persisted(),
                last_index: state.log().last().index,
            }
            .into(),
        );
    }
    explain_apply(state, now, findings);
    if let Some((reads, read_index)) = state.apply.waiting_reads() {
        let applied_index = state.apply.applied();
        findings.push(ReadFinding::Unapplied { reads, read_index, applied_index }.into());
    }
}

/// Why this node, which does not lead and knows no leader, has none.
pub(crate) fn explain_missing_leader(
    state: &NodeState,
    now: Timestamp,
    findings: &mut Vec<Finding>,
) {
    let participation = state.voting().participation();
    if state.membership().voters.is_empty() {
        findings.push(LeaderFinding::NoMembership.into());
    } else if participation != Participation::Voter {
        findings.push(LeaderFinding::WithoutVote { participation }.into());
    } else {
        // A voter without a leader sends a message within twice the shortest election timeout.
        let recent = state.config().election_timeout_min.saturating_mul(2);
        let since_contact = |node| state.observations.since_contact(node, now);
        if state.voting().needs_every_voter() {
            explain_first_election(state, findings, recent, since_contact);
        } else {
            explain_quorum_contact(state, findings, recent, since_contact);
        }
    }
    explain_refused_candidate(state, now, findings);
    if let (Some(candidate), false) =
        (state.term.voted_for(), state.persists.hard_state_is_durable(&state.term))
    {
        findings.push(LeaderFinding::VoteNotDurable { candidate }.into());
    }
}

/// The candidate that was refused last.
pub(crate) fn explain_refused_candidate(
    state: &NodeState,
    now: Timestamp,
    findings: &mut Vec<Finding>,
) {
    if let Some(refused) = state.observations.refused_candidate() {
        let (candidate, reason) = (refused.candidate, refused.reason);
        let ago = now.since(refused.at);
        findings.push(LeaderFinding::CandidateRefused { candidate, reason, ago }.into());
        let is_beyond = matches!(reason, VoteRefusal::LogBehind { candidate, .. } if !state.may_continue(candidate));
        if state.is_witness() && is_beyond {
            findings.push(LeaderFinding::WitnessCannotHelp { node: candidate }.into());
        }
    }
}

/// That this node takes no part in elections, for a reason that matters although there is a
/// leader: it was removed, never added, or has lost its data.
pub(crate) fn explain_participation(state: &NodeState, findings: &mut Vec<Finding>) {
    let participation = state.voting().participation();
    let matters = match participation {
        Participation::Voter | Participation::Learner => false,
        Participation::Removed | Participation::NotAMember | Participation::NotAdmitted { .. } => {
            true
        }
    };
    if state.membership().voters.is_empty() {
        findings.push(LeaderFinding::NoMembership.into());
    } else if matters {
        findings.push(LeaderFinding::WithoutVote { participation }.into());
    }
}

/// The sets of voters of which less than a majority had contact within `recent`.
pub(crate) fn explain_quorum_contact(
    state: &NodeState,
    findings: &mut Vec<Finding>,
    recent: Duration,
    since_contact: impl Fn(NodeId) -> Option<Duration>,
) {
    let membership = state.membership();
    let sets =
        [(VoterSet::Incoming, &membership.voters), (VoterSet::Outgoing, &membership.outgoing)];
    for (voters, set) in sets {
        let is_in_contact =
            |&node: &NodeId| node == state.id() || since_contact(node).is_some_and(|s| s <= recent);
        let (in_contact, others): (Vec<_>, Vec<_>) = set.iter().copied().partition(is_in_contact);
        let needed = majority_of(set.len());
        if set.is_empty() || in_contact.len() >= needed {
            continue;
        }
        let silent = |node| SilentNode { node, since_contact: since_contact(node) };
        findings.push(
            LeaderFinding::QuorumOutOfContact {
                voters,
                voter_count: set.len(),
                needed,
                in_contact,
                silent: others.into_iter().map(silent).collect(),
            }
            .into(),
        );
    }
}

/// Committed entries that this node knows of and lacks.
pub(crate) fn explain_missing_entries(state: &NodeState, findings: &mut Vec<Finding>) {
    let (commit_index, leader_commit_index) =
        (state.commit_index(), state.term.commit_index_seen());
    if leader_commit_index > commit_index {
        let finding = CommitFinding::CommittedElsewhere { commit_index, leader_commit_index };
        findings.push(finding.into());
    }
}

/// The voters without contact within `recent`, all of which are needed for the first election.
fn explain_first_election(
    state: &NodeState,
    findings: &mut Vec<Finding>,
    recent: Duration,
    since_contact: impl Fn(NodeId) -> Option<Duration>,
) {
    let is_silent =
        |&node: &NodeId| node != state.id() && since_contact(node).is_none_or(|s| s > recent);
    let silent: Vec<_> = state.membership().voters.iter().copied().filter(is_silent).collect();
    if !silent.is_empty() {
        findings.push(LeaderFinding::FirstElection { silent }.into());
    }
}

fn explain_apply(state: &NodeState, now: Timestamp, findings: &mut Vec<Finding>) {
    if let Some(obstacle) = apply_obstacle(state, now) {
        let (applied_index, commit_index) = (state.apply.applied(), state.commit_index());
        findings.push(ApplyFinding::Unapplied { applied_index, commit_index, obstacle }.into());
    }
}

fn apply_obstacle(state: &NodeState, now: Timestamp) -> Option<ApplyObstacle> {
    let (apply, persisted_index) = (&state.apply, state.log().persisted());
    if state.snapshots.is_resetting() {
        Some(ApplyObstacle::ResetNotDurable)
    } else if let Some(index) = apply.failed() {
        let retry_in = apply.retry_deadline(state.config()).map(|at| at.since(now));
        Some(ApplyObstacle::Failed { index, retry_in })
    } else if let Some(last) = apply.restoring() {
        Some(ApplyObstacle::Restoring { last })
    } else if apply.applied() < apply.dispatched() {
        let waiting = state.observations.applying_for(now);
        let dispatched_index = apply.dispatched();
        Some(ApplyObstacle::StateMachine { dispatched_index, waiting })
    } else if apply.is_fetching() {
        Some(ApplyObstacle::Fetching)
    } else if apply.fetch_has_failed() {
        Some(ApplyObstacle::FetchFailed)
    } else if persisted_index < state.commit_index() {
        Some(ApplyObstacle::NotDurable { persisted_index })
    } else {
        None
    }
}
