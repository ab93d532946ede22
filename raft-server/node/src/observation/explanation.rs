//! What a node waits for: what the core finds, and what only its host knows.

use std::fmt;
use std::time::Duration;

use raft_core::{LogIndex, Membership, NodeId, ReadableBytes};

use super::divergence::Divergence;
use super::exclusion::Exclusion;
use super::health::Health;
use super::problem::{Problem, ProblemKind};
use super::transfers::{TransferDirection, TransferProgress};

/// What a node waits for at one moment, and why.
///
/// Displayed as the core's lines ([`raft_core::Explanation`]) and one for each finding of the host.
#[derive(Clone, PartialEq, Eq, Debug, serde::Serialize)]
#[non_exhaustive]
pub struct NodeExplanation {
    /// What the core finds.
    pub raft: raft_core::Explanation,
    /// What the host finds: its threads and queues, and what [`HostInsight`]s add.
    pub host: Vec<HostFinding>,
    /// The findings for which the program has [words of its own](HostInsight::reword).
    #[serde(skip)]
    pub(crate) reworded: Vec<(HostFinding, String)>,
}

/// One thing that the host of a node knows and its core does not. Displayed in words.
#[derive(Clone, PartialEq, Eq, Debug, serde::Serialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum HostFinding {
    /// The node has stopped: what the core finds is its last state.
    Stopped {
        /// Why.
        reason: String,
    },
    /// The driver does not respond: what the core finds is that old.
    DriverSilent {
        /// The age of what the core finds.
        age: Duration,
    },
    /// The node takes no part in its cluster.
    Excluded(Exclusion),
    /// The log store writes.
    LogWrite {
        /// How long the write in progress has taken.
        elapsed: Duration,
        /// The changes that it makes durable.
        changes: u64,
        /// The bytes of their entries.
        bytes: u64,
    },
    /// A queue in front of the driver is more than half full. What does not fit is refused or
    /// dropped.
    QueueFills {
        /// What the queue holds.
        queue: &'static str,
        /// Its length.
        length: usize,
        /// The length at which it is full.
        length_max: usize,
    },
    /// A snapshot is transferred.
    SnapshotTransfer(TransferProgress),
    /// The last transfer of a snapshot that a member needs was refused.
    SnapshotRefused(RefusedSnapshot),
    /// There is no connection to a peer.
    PeerUnconnected {
        /// The peer.
        node: NodeId,
        /// Why the last connection was lost or the last attempt failed, if that is known.
        last_error: Option<String>,
    },
    /// The disk has little free space: commands that add data are refused.
    SpaceLow {
        /// The free bytes.
        free_bytes: u64,
        /// The bytes that should be free.
        reserve_bytes: u64,
    },
    /// The state of a peer differs from that of this node.
    Diverged(Divergence),
    /// Nothing is exchanged with a peer.
    Conflict {
        /// The peer.
        node: NodeId,
        /// Why.
        conflict: crate::history::Conflict,
    },
    /// This founder has taken the first state of its leader.
    ReplacedState(crate::history::ReplacedState),
    /// The group is idle, and its host watches the hosts of the other members in its place.
    Asleep,
    /// The group would campaign, but its host has as many elections as it permits.
    ElectionQueued,
    /// The node leaves the leadership to healthier voters.
    Unhealthy(Health),
    /// The program contains a later version of its state machine than the cluster runs.
    UpgradePending {
        /// The version that runs.
        version: u32,
        /// Whether the switch also needs a command.
        needs_command: bool,
    },
    /// A problem that is none of the above. A [`HostInsight`] adds the problems of its program in this form.
    Problem(Problem),
}

/// A snapshot that its receiver has refused. Displayed in words.
#[derive(Clone, PartialEq, Eq, Debug, serde::Serialize)]
#[non_exhaustive]
pub struct RefusedSnapshot {
    /// The other node.
    pub peer: NodeId,
    /// Whether this node has sent or received it.
    pub direction: TransferDirection,
    /// The last entry that it covers.
    pub last_index: LogIndex,
    /// Why, such as a version that the state machine cannot restore or too little space.
    pub reason: String,
}

/// A part of a host that explains what the node itself cannot know: connections, disk space.
/// Registered with [`NodeHandle::add_insight`](crate::NodeHandle::add_insight). It must not block, and may be called at
/// any time and on any thread, also by the driver.
pub trait HostInsight: Send + Sync {
    /// Adds what the part finds now.
    fn explain(&self, findings: &mut Vec<HostFinding>);

    /// Another text for a finding, as with the commands of a program in place of the calls of this library. The default
    /// has none.
    fn reword(&self, finding: &HostFinding) -> Option<String> {
        let _ = finding;
        None
    }

    /// The free space of the node's disk, if this part measures it. By default it does not.
    fn free_bytes(&self) -> Option<u64> {
        None
    }
}

impl HostFinding {
    /// What it is about, in one word.
    #[must_use]
    pub const fn topic(&self) -> &'static str {
        match self {
            Self::Stopped { .. } | Self::DriverSilent { .. } | Self::Asleep => "node",
            Self::ElectionQueued | Self::Unhealthy(_) => "leader",
            Self::Excluded(_) => "membership",
            Self::LogWrite { .. } | Self::SpaceLow { .. } => "disk",
            Self::QueueFills { .. } => "queues",
            Self::SnapshotTransfer(_) | Self::SnapshotRefused(_) => "snapshots",
            Self::PeerUnconnected { .. } => "peers",
            Self::Diverged(_) | Self::ReplacedState(_) => "state",
            Self::Conflict { .. } => "history",
            Self::UpgradePending { .. } => "upgrade",
            Self::Problem(problem) => problem.kind.topic(),
        }
    }

    /// The problem that it shows, unless a healthy cluster has it too.
    pub(crate) fn problem(&self, membership: &Membership) -> Option<Problem> {
        let kind = match self {
            Self::Problem(problem) => return Some(problem.clone()),
            Self::PeerUnconnected { node, .. } if membership.is_voter(*node) => {
                // The explanation has the cause, which is too long for a table.
                let kind = if membership.is_witness(*node) { "witness" } else { "node" };
                let text = format!("no connection to {kind} {node}");
                return Some(Problem::about(*node, ProblemKind::VoterUnconnected, text));
            }
            Self::Conflict { node, .. } => {
                return Some(Problem::about(*node, ProblemKind::Conflict, self.to_string()));
            }
            Self::Stopped { .. } => ProblemKind::Stopped,
            Self::DriverSilent { .. } => ProblemKind::DriverSilent,
            Self::Excluded(_) => ProblemKind::Excluded,
            Self::SnapshotRefused(refused) => match refused.direction {
                TransferDirection::Sending => ProblemKind::SnapshotsFail,
                TransferDirection::Receiving => ProblemKind::SnapshotRefused,
            },
            Self::SpaceLow { .. } | Self::Unhealthy(Health::LowOnSpace) => ProblemKind::LowOnSpace,
            Self::Unhealthy(Health::Stalled) => ProblemKind::Stalled,
            Self::Diverged(_) => ProblemKind::Diverged,
            Self::Unhealthy(Health::Healthy | Health::Impaired | Health::Leaving)
            | Self::PeerUnconnected { .. }
            | Self::LogWrite { .. }
            | Self::QueueFills { .. }
            | Self::SnapshotTransfer(_)
            | Self::ReplacedState(_)
            | Self::Asleep
            | Self::ElectionQueued
            | Self::UpgradePending { .. } => return None,
        };
        Some(Problem::new(kind, self.to_string()))
    }
}

impl fmt::Display for HostFinding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Stopped { reason } => write!(f, "the node has stopped: {reason}"),
            Self::DriverSilent { age } => {
                write!(f, "the driver does not respond; this state is {} ms old", age.as_millis())
            }
            Self::UpgradePending { version, needs_command } => {
                let command = if *needs_command { ", and `upgrade` is requested" } else { "" };
                write!(
                    f,
                    "version {version} runs until every member is up with the next one{command}"
                )
            }
            Self::Asleep => f.write_str("the group sleeps: the next request or message wakes it"),
            Self::ElectionQueued => f.write_str("its election waits for those of other groups"),
            Self::Conflict { node, conflict } => {
                write!(f, "nothing is exchanged with node {node}: {conflict}")
            }
            Self::ReplacedState(replaced) => write!(f, "{replaced}"),
            Self::Unhealthy(health) => {
                write!(f, "this node leaves the leadership to healthier voters: {health}")
            }
            Self::Problem(problem) => write!(f, "{problem}"),
            Self::Diverged(divergence) => write!(f, "{divergence}"),
            Self::Excluded(exclusion) => write!(f, "{exclusion}"),
            Self::LogWrite { elapsed, changes, bytes } => write!(
                f,
                "a write of {changes} changes with {} of entries to the log has taken {} ms so far",
                ReadableBytes(*bytes),
                elapsed.as_millis()
            ),
            Self::QueueFills { queue, length, length_max } => {
                write!(f, "{length} of at most {length_max} {queue} wait for the driver")
            }
            Self::SnapshotTransfer(transfer) => {
                let TransferProgress { peer, last_index, .. } = transfer;
                let direction = match transfer.direction {
                    TransferDirection::Sending => "to",
                    TransferDirection::Receiving => "from",
                };
                write!(
                    f,
                    "the snapshot up to entry {last_index} {direction} node {peer}: {transfer}"
                )
            }
            Self::SnapshotRefused(refused) => write!(f, "{refused}"),
            Self::PeerUnconnected { node, last_error } => {
                write!(f, "no connection to node {node}")?;
                last_error.as_ref().map_or(Ok(()), |error| write!(f, ": {error}"))
            }
            Self::SpaceLow { free_bytes, reserve_bytes } => write!(
                f,
                "the disk has {} free, less than the reserve of {}: commands that add data are refused",
                ReadableBytes(*free_bytes),
                ReadableBytes(*reserve_bytes)
            ),
        }
    }
}

impl fmt::Display for RefusedSnapshot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { peer, last_index, reason, .. } = self;
        match self.direction {
            TransferDirection::Sending => write!(f, "node {peer} refuses the snapshot")?,
            TransferDirection::Receiving => {
                write!(f, "this node refuses the snapshot of node {peer}")?
            }
        }
        write!(f, " up to entry {last_index}, and cannot catch up without it: {reason}")
    }
}

impl NodeExplanation {
    /// Every finding in words, with its topic: those of the core first.
    pub fn lines(&self) -> impl Iterator<Item = (&'static str, String)> {
        let core = self.raft.findings.iter().map(|found| (found.topic(), found.to_string()));
        core.chain(self.lines_of_host())
    }

    fn lines_of_host(&self) -> impl Iterator<Item = (&'static str, String)> {
        self.host.iter().map(|found| {
            let reworded = self.reworded.iter().find(|(same, _)| same == found);
            (found.topic(), reworded.map_or_else(|| found.to_string(), |(_, text)| text.clone()))
        })
    }
}

impl fmt::Display for NodeExplanation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.raft)?;
        self.lines_of_host().try_for_each(|(topic, text)| write!(f, "\n  {topic}: {text}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn findings_about_the_disk_have_sizes_with_units() {
        let low = HostFinding::SpaceLow { free_bytes: 100 << 20, reserve_bytes: 1 << 30 };
        let text = low.to_string();
        assert!(text.contains("100.0 MiB free, less than the reserve of 1.0 GiB"), "{text}");
        let write = HostFinding::LogWrite { elapsed: Duration::ZERO, changes: 2, bytes: 2 << 20 };
        assert!(write.to_string().contains("2.0 MiB of entries"), "{write}");
    }
}
