//! Events as one line of text each.

use alloc::vec::Vec;
use core::fmt;

use super::words::Nodes;
use crate::event::{Event, RoleCause, RoleKind};
use crate::input::SendOutcome;
use crate::membership::Membership;
use crate::types::LogIndex;

impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::RoleChanged { role, term, cause } => write!(f, "{role} in term {term}: {cause}"),
            Self::TermEntered { term } => write!(f, "entered term {term}"),
            Self::LeaderDiscovered { leader, term } => {
                write!(f, "node {leader} leads in term {term}")
            }
            Self::Truncated { from, last } => write!(f, "truncated the log from {from} to {last}"),
            Self::Compacted { base } => write!(f, "compacted the log up to {base}"),
            Self::SnapshotSending { to, last } => write!(f, "sending snapshot {last} to node {to}"),
            Self::SnapshotSent { to, last, outcome: SendOutcome::Delivered } => {
                write!(f, "node {to} has received snapshot {last}")
            }
            Self::SnapshotSent { to, last, outcome: SendOutcome::Failed } => {
                write!(f, "sending snapshot {last} to node {to} failed")
            }
            Self::SnapshotInstalled { last, .. } => write!(f, "installed snapshot {last}"),
            Self::SnapshotDiscarded { last } => write!(f, "snapshot {last} is not needed"),
            Self::MembershipInForce { version, membership } => {
                write!(f, "membership {version} is in force: {}", Members(membership))
            }
            Self::SettingsContradicted { version, rule } => {
                write!(f, "the settings of membership {version} contradict this node: {rule}")
            }
            Self::AcknowledgementFell { follower, from, to } => {
                write!(f, "node {follower} has lost entries: it had {from}, and has {to}")
            }
            // A new leader knows nothing of a follower's log until the follower acknowledges an entry.
            Self::FollowerSilent { follower, match_index: LogIndex::ZERO } => {
                write!(f, "node {follower} does not respond; its last entry is unknown")
            }
            Self::FollowerSilent { follower, match_index } => {
                write!(f, "node {follower} does not respond; it has entry {match_index}")
            }
            Self::FollowerResponds { follower } => write!(f, "node {follower} responds again"),
            Self::MessageRefused { from, kind, reason } => {
                write!(f, "refused {kind} of node {from}: {reason}")
            }
            Self::ApplyFailed { index, reason } => {
                write!(f, "applying entry {index} failed: {reason}")
            }
            Self::ApplyRetried { index } => write!(f, "applying entry {index} again"),
            Self::TransferStarted { to } => write!(f, "transferring the leadership to node {to}"),
            Self::TransferCompleted { leader, term } => {
                write!(f, "transferred the leadership to node {leader} in term {term}")
            }
            Self::TransferFailed { to, failure } => {
                write!(f, "the transfer of the leadership to node {to} failed: {failure}")
            }
        }
    }
}

impl fmt::Display for RoleKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Follower => "follower",
            Self::PreCandidate => "pre-candidate",
            Self::Candidate => "candidate",
            Self::Leader => "leader",
        })
    }
}

impl fmt::Display for RoleCause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Started => "the node started",
            Self::ElectionTimeout => "no contact with a leader",
            Self::Requested => "the host requested it",
            Self::TransferRequested => "the leader transfers its leadership",
            Self::PreVoteWon => "won the pre-vote",
            Self::ElectionWon => "won the election",
            Self::ElectionLost => "lost the election",
            Self::VoteGranted => "voted for another node",
            Self::HigherTerm => "a message had a higher term",
            Self::LeaderDiscovered => "another node leads",
            Self::QuorumLost => "no contact with a quorum",
            Self::StorageStalled => "the disk makes no progress",
            Self::Removed => "it is no longer a voter",
            Self::Forced => "a test set the role",
            Self::Witness => "it is a witness, and has no entries to send to a full voter",
        })
    }
}

/// The members by their kind: `voters 1 and 2; learners 3`.
struct Members<'a>(&'a Membership);

impl fmt::Display for Members<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Membership { voters, outgoing, learners, .. } = self.0;
        write!(f, "voters {}", Nodes(&Vec::from_iter(voters.iter().copied())))?;
        for (kind, nodes) in [("outgoing voters", outgoing), ("learners", learners)] {
            if !nodes.is_empty() {
                write!(f, "; {kind} {}", Nodes(&Vec::from_iter(nodes.iter().copied())))?;
            }
        }
        Ok(())
    }
}
