//! The requests and responses of Raft.

use alloc::vec::Vec;
use core::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::log_slice::LogSlice;
use crate::entries::Entries;
use crate::entry::Entry;
use crate::membership::Membership;
use crate::types::{ForwardingId, LogId, LogIndex, NodeId, ReadIndexId, Round, Term};

/// A request or a response of Raft, without its term.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Body {
    /// Requests a pre-vote; changes nothing at the receiver (thesis §9.6).
    PreVote(PreVote),
    /// The response to a pre-vote.
    PreVoteResponse(PreVoteResponse),
    /// Requests a vote in the message's term (Raft §5.2).
    RequestVote(RequestVote),
    /// The response to a vote request.
    RequestVoteResponse(RequestVoteResponse),
    /// Entries to append; a heartbeat carries none (Raft §5.3).
    AppendEntries(AppendEntries),
    /// The response to an append or to a snapshot.
    AppendEntriesResponse(AppendEntriesResponse),
    /// Requests the receiver to campaign at once: the leader transfers its leadership (thesis
    /// §3.10).
    TimeoutNow(TimeoutNow),
    /// The response of a node that does not campaign. One that campaigns sends vote requests. A follower
    /// whose state machine is being restored to a snapshot sends it without a request, with its responses to
    /// heartbeats: the leader does not transfer its leadership to that node, and does not promote it.
    /// A witness that is low on disk space sends it too, and with [`DeclineReason::NotVoter`] requests a position.
    TimeoutNowResponse(TimeoutNowResponse),
    /// Requests the read index, for reads at a follower (thesis §6.4).
    ReadIndex(ReadIndex),
    /// The response to a request for the read index.
    ReadIndexResponse(ReadIndexResponse),
    /// A snapshot that replaces the receiver's log up to its last entry (Raft §7).
    InstallSnapshot(InstallSnapshot),
    /// Commands that were proposed at a follower, for the leader's log.
    Propose(Propose),
    /// The response to forwarded commands: where they are in the log.
    ProposeResponse(ProposeResponse),
}

/// Requests a pre-vote: whether the receiver would vote for the sender in `campaign_term`. The
/// message's own term is the sender's current one.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct PreVote {
    /// The term in which the sender would campaign.
    pub campaign_term: Term,
    /// The sender's last entry.
    pub last_log: LogId,
}

/// The response to a pre-vote. Its message carries the receiver's own term, so that a candidate
/// with an older term learns the newer one.
///
/// The target of a transfer that would lose the election sends a refusal to the leader, which then
/// leads on. Other leaders ignore it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct PreVoteResponse {
    /// The `campaign_term` of the request; identifies responses to earlier requests.
    pub campaign_term: Term,
    /// Whether the receiver would vote for the candidate.
    pub granted: bool,
}

/// Requests a vote in the message's term.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct RequestVote {
    /// The candidate's last entry (Raft §5.4.1).
    pub last_log: LogId,
    /// Whether the leader started this election itself: receivers then vote even if they have
    /// recent contact with that leader (thesis §4.2.3).
    pub leadership_transfer: bool,
}

/// The response to a vote request, in the message's term.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct RequestVoteResponse {
    /// Whether the vote is granted.
    pub granted: bool,
}

/// Carries entries and the leader's commit index; resets the receiver's election timeout.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AppendEntries {
    /// The new entries and the position they follow. A heartbeat has no entries, and its `prev` is
    /// the leader's last entry.
    pub slice: LogSlice,
    /// The leader's commit index.
    pub commit: LogIndex,
    /// Returned in the response, which it matches to the request (read confirmation, thesis §6.4).
    pub round: Round,
}

/// A snapshot of the state machine that the receiver holds, complete, verified and durable. Resets
/// the receiver's election timeout as an append does.
///
/// The data of a snapshot does not pass through the core. A host passes this message to its node
/// only after it has received and checked the data and made it durable. A snapshot is identified by
/// its last entry: two snapshots with the same one have the same content. A [witness](crate::Config::into_witness) gets
/// this message without data.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct InstallSnapshot {
    /// The last entry that the snapshot covers.
    pub last: LogId,
    /// The index of the configuration in force at that entry, which is not after it.
    pub membership_index: LogIndex,
    /// That configuration.
    pub membership: Membership,
    /// Returned in the response, which is an [`AppendEntriesResponse`].
    pub round: Round,
}

/// The response to an append or to a snapshot.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct AppendEntriesResponse {
    /// The round of the request; [`Round::NONE`] if the request was of an older term than this
    /// response.
    pub round: Round,
    /// The result of the consistency check.
    pub outcome: AppendOutcome,
}

/// The result of the consistency check of an append at the follower (Raft §5.3).
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum AppendOutcome {
    /// The follower's log agrees with the leader's up to `match_index`.
    Matched {
        /// The last index that agrees and is durable at the follower.
        match_index: LogIndex,
    },
    /// The follower's log has no entry equal to the append's `prev`.
    Rejected {
        /// The index of that `prev`.
        prev_index: LogIndex,
        /// The follower's last index.
        last_index: LogIndex,
        /// The follower's highest entry at or below `prev_index` whose term is at most the term of
        /// `prev`. The logs agree at no higher index (Raft §5.3, the last paragraphs).
        hint: LogId,
    },
}

/// Requests the target of a transfer to campaign in the term after the message's. The pre-votes of
/// voters do not matter, since they have contact with the leader. But a target with a higher priority
/// than the leader requests them, and campaigns only if a quorum responds.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct TimeoutNow {
    /// The leader's last entry. A target whose log does not end with it ignores the request: it
    /// would lose the election, or the request is late and the leader accepts commands again.
    pub last_log: LogId,
}

/// Declines to campaign, in the message's term.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct TimeoutNowResponse {
    /// Why the target does not campaign.
    pub reason: DeclineReason,
}

/// Why the target of a transfer does not campaign.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, thiserror::Error)]
pub enum DeclineReason {
    /// It is no voter in the configuration in force at the target.
    #[error("it is no voter by its own log")]
    NotVoter,
    /// Its disk makes no progress, so that its vote for itself would not become durable, or its state
    /// machine is being restored to a snapshot, so that it could serve no request.
    #[error("its disk is stalled, or its state machine is being restored to a snapshot")]
    StorageStalled,
}

/// Requests the commit index of the leader of the message's term, confirmed after the request
/// arrived.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ReadIndex {
    /// Returned in the response.
    pub id: ReadIndexId,
}

/// The response to a request for the read index.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ReadIndexResponse {
    /// The number of the request.
    pub id: ReadIndexId,
    /// A commit index that covers every write which was acknowledged before the request arrived.
    /// `None` if the leader has not committed in its term yet.
    pub read_index: Option<LogIndex>,
}

/// Commands that were proposed at a follower, for the log of the leader of the message's term.
///
/// The leader appends the commands of one message at most once, however often and however late the
/// message arrives: it accepts it in its own term only, and with a higher number than the last one of
/// the same forwarding. The first message of another forwarding is accepted only if its sender has
/// received a later round than the one in which the previous forwarding began. A message from before a
/// restart of the sender has not, if messages from after that restart have arrived.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Propose {
    /// Returned in the response. A repeated message has the same one.
    pub id: ProposeId,
    /// The latest round of the leader that the sender has received.
    pub round: Round,
    /// The commands, in the order in which they are appended. A large message is repeated without them.
    pub commands: Vec<Bytes>,
}

/// Identifies forwarded commands. Ordered by number within one forwarding.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ProposeId {
    /// The forwarding: all that one node forwards while it follows one leader.
    pub forwarding: ForwardingId,
    /// Counts the messages of the forwarding, from 1.
    pub number: u64,
}

/// The response to forwarded commands. Its message has the term of the entries.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ProposeResponse {
    /// The id of the request.
    pub id: ProposeId,
    /// The index of the entry with the first command; those of the next ones follow without a gap.
    pub first: LogIndex,
    /// The number of commands that were appended.
    pub appended: u64,
    /// Why the command after the appended ones was refused; `None` if all were appended.
    pub refusal: Option<ProposeRefusal>,
}

/// Why a leader does not append a forwarded command.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, thiserror::Error)]
pub enum ProposeRefusal {
    /// The leader accepts commands of its own callers only. Concerns the later commands too.
    #[error("the leader accepts no forwarded commands now")]
    NotForwarded,
    /// Too many commands are not committed or not applied yet. Concerns the later commands too.
    #[error("too many commands are in progress; try again in {} ms", retry_after.as_millis())]
    Busy {
        /// How long to wait before a retry.
        retry_after: Duration,
    },
    /// The leadership is being transferred. Concerns the later commands too.
    #[error("the leadership is being transferred to node {to}")]
    TransferInProgress {
        /// The target of the transfer.
        to: NodeId,
    },
    /// The command exceeds the leader's limit. The later commands have to be sent again.
    #[error("a command of {bytes} bytes is larger than the limit of {bytes_max}")]
    TooLarge {
        /// The length of the command.
        bytes: u64,
        /// The limit.
        bytes_max: u64,
    },
}

impl Body {
    /// A stable short name, for logs, metrics and traces.
    #[must_use]
    pub const fn kind(&self) -> &'static str {
        match self {
            Self::PreVote(_) => "pre_vote",
            Self::PreVoteResponse(_) => "pre_vote_response",
            Self::RequestVote(_) => "request_vote",
            Self::RequestVoteResponse(_) => "request_vote_response",
            Self::AppendEntries(_) => "append_entries",
            Self::AppendEntriesResponse(_) => "append_entries_response",
            Self::TimeoutNow(_) => "timeout_now",
            Self::TimeoutNowResponse(_) => "timeout_now_response",
            Self::ReadIndex(_) => "read_index",
            Self::ReadIndexResponse(_) => "read_index_response",
            Self::InstallSnapshot(_) => "install_snapshot",
            Self::Propose(_) => "propose",
            Self::ProposeResponse(_) => "propose_response",
        }
    }

    /// The weight of its entries or commands in limits ([`Entry::weight_bytes`]). Zero for a message without
    /// any: a queue has to limit the number of messages, too.
    #[must_use]
    pub fn weight_bytes(&self) -> u64 {
        match self {
            Self::AppendEntries(append) => append.entries().iter().map(Entry::weight_bytes).sum(),
            Self::Propose(propose) => propose.weight_bytes(),
            Self::PreVote(_)
            | Self::PreVoteResponse(_)
            | Self::RequestVote(_)
            | Self::RequestVoteResponse(_)
            | Self::AppendEntriesResponse(_)
            | Self::TimeoutNow(_)
            | Self::TimeoutNowResponse(_)
            | Self::ReadIndex(_)
            | Self::ReadIndexResponse(_)
            | Self::InstallSnapshot(_)
            | Self::ProposeResponse(_) => 0,
        }
    }
}

impl Propose {
    /// The weight of the commands in limits: that of the entries that they become
    /// ([`Entry::weight_bytes`]).
    #[must_use]
    pub fn weight_bytes(&self) -> u64 {
        self.commands.iter().map(Entry::command_weight_bytes).sum()
    }
}

impl AppendEntries {
    /// The entry just before the new ones.
    #[must_use]
    pub const fn prev(&self) -> LogId {
        self.slice.prev()
    }

    /// The new entries, contiguous from `prev().index + 1`.
    #[must_use]
    pub const fn entries(&self) -> &Entries {
        self.slice.entries()
    }
}
