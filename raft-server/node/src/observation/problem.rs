//! What is wrong with a node or its cluster.

use std::fmt;

use raft_core::NodeId;

/// Something that needs an operator if it lasts ([`NodeHandle::problems`](crate::NodeHandle::problems)). Displayed in
/// words.
#[derive(Clone, PartialEq, Eq, Debug, serde::Serialize)]
#[non_exhaustive]
pub struct Problem {
    /// Its kind.
    pub kind: ProblemKind,
    /// The member that it names, if it names one.
    pub node: Option<NodeId>,
    /// What is wrong, and what to do if that is known.
    pub text: String,
}

/// The kinds of problems, the most urgent first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, serde::Serialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum ProblemKind {
    /// The node has stopped.
    Stopped,
    /// Its driver does not respond.
    DriverSilent,
    /// Its state machine fails at an entry.
    ApplyFailed,
    /// Its leader contradicts what is committed here.
    Contradiction,
    /// It refuses the snapshot that it needs.
    SnapshotRefused,
    /// It has lost its data, and [repairs itself](crate::NodeBuilder::self_repair).
    Repairing,
    /// It takes [no part](crate::Exclusion) in its cluster.
    Excluded,
    /// The membership in its own log has removed it, or admits another incarnation.
    NotAdmitted,
    /// The program has found that its state must not be read.
    WrongState,
    /// The program has found a part of its stored data damaged, and goes on with the rest. A server with self-repair then
    /// replaces that data, once the cluster can spare it.
    Damaged,
    /// The state of a peer differs.
    Diverged,
    /// Its certificate has expired.
    CertificateExpired,
    /// It has joined without roles while its peers have roles, and serves no clients.
    LacksRoles,
    /// Its disk has less free space than the reserve.
    LowOnSpace,
    /// Its log store makes no progress.
    DiskStalled,
    /// It knows no leader, has not heard from it for ten election timeouts, or reaches neither it nor a quorum.
    NoLeader,
    /// It has not heard from its leader for an election timeout.
    LeaderSilent,
    /// Its state machine makes no progress.
    Stalled,
    /// A task that the program has declared essential does not run.
    EssentialTaskDown,
    /// It is a witness, and leads.
    WitnessLeads,
    /// It leads, and has committed none of its entries for three election timeouts.
    CommitStalled,
    /// It leads a cluster with a witness that stops without this node.
    OneFullCopy,
    /// The program refuses writes in the whole cluster.
    Alarm,
    /// It is a witness, and does not vote.
    WitnessIsLearner,
    /// It has applied nothing, or much less than is committed.
    CatchingUp,
    /// Its state machine restores a snapshot.
    Restoring,
    /// It leads, and the repair of a member does not go on.
    RepairBlocked,
    /// A voter has lost its disk, or entries that it had acknowledged.
    VoterLostData,
    /// Nothing is exchanged with a peer of another history, kind or release.
    Conflict,
    /// There is no connection to a voter.
    VoterUnconnected,
    /// A voter does not respond to the leader.
    VoterSilent,
    /// A task of the program has failed or panicked.
    TaskFailed,
    /// Its last snapshot has failed, or a follower refuses it.
    SnapshotsFail,
    /// It is a witness, and its disk has no room for the log that it may have to keep.
    WitnessLacksRoom,
    /// Another member gives its clients other roles.
    RolesDiffer,
}

impl Problem {
    /// The beginning of the text of [`ProblemKind::CommitStalled`].
    pub const COMMIT_STALLED: &str = "writes are not committed";
    /// The text of [`ProblemKind::OneFullCopy`].
    pub const ONE_FULL_COPY: &str = "one full copy: the cluster stops if the leader fails";
    /// The text of [`ProblemKind::WitnessLeads`].
    pub const WITNESS_LEADS: &str =
        "clients wait while the witness brings a full member up to date";

    /// A problem that a program [adds](crate::HostFinding::Problem).
    pub fn new(kind: ProblemKind, text: impl Into<String>) -> Self {
        Self { kind, node: None, text: text.into() }
    }

    pub(crate) fn about(node: NodeId, kind: ProblemKind, text: String) -> Self {
        Self { kind, node: Some(node), text }
    }
}

impl ProblemKind {
    /// Whether a node with it fails its readiness probe. No problem of another member does that.
    #[must_use]
    pub const fn fails_readiness(self) -> bool {
        matches!(
            self,
            Self::Stopped
                | Self::DriverSilent
                | Self::ApplyFailed
                | Self::Repairing
                | Self::NotAdmitted
                | Self::CertificateExpired
                | Self::LacksRoles
                | Self::NoLeader
                | Self::EssentialTaskDown
                | Self::CatchingUp
        )
    }

    /// Whether a node with it must serve no read.
    #[must_use]
    pub const fn forbids_reads(self) -> bool {
        matches!(self, Self::Contradiction | Self::WrongState)
    }

    /// Whether the cluster must not depend on a node with it.
    pub(crate) const fn makes_unfit(self) -> bool {
        self.fails_readiness()
            || self.forbids_reads()
            || matches!(
                self,
                Self::SnapshotRefused
                    | Self::Excluded
                    | Self::Damaged
                    | Self::LowOnSpace
                    | Self::DiskStalled
                    | Self::LeaderSilent
                    | Self::Stalled
                    | Self::WitnessLeads
                    | Self::Restoring
            )
    }

    /// Whether an explanation has it among the findings of the core, with more detail.
    pub(crate) const fn is_explained_by_core(self) -> bool {
        matches!(
            self,
            Self::ApplyFailed
                | Self::Contradiction
                | Self::NotAdmitted
                | Self::DiskStalled
                | Self::NoLeader
                | Self::LeaderSilent
                | Self::WitnessLeads
                | Self::OneFullCopy
                | Self::CatchingUp
                | Self::Restoring
                | Self::VoterSilent
        )
    }

    /// What it is about, in one word.
    pub(crate) const fn topic(self) -> &'static str {
        match self {
            Self::Stopped | Self::DriverSilent => "node",
            Self::ApplyFailed | Self::Stalled | Self::CatchingUp => "apply",
            Self::Contradiction | Self::NoLeader | Self::LeaderSilent => "leader",
            Self::SnapshotRefused | Self::SnapshotsFail | Self::Restoring => "snapshots",
            Self::Excluded | Self::NotAdmitted | Self::VoterLostData => "membership",
            Self::Repairing | Self::RepairBlocked => "repair",
            Self::WrongState | Self::Damaged | Self::Diverged | Self::Alarm => "state",
            Self::CertificateExpired => "certificate",
            Self::LacksRoles | Self::RolesDiffer => "roles",
            Self::LowOnSpace | Self::DiskStalled => "disk",
            Self::WitnessLeads | Self::WitnessIsLearner | Self::WitnessLacksRoom => "witness",
            Self::OneFullCopy | Self::VoterSilent => "followers",
            Self::CommitStalled => "commit",
            Self::Conflict => "history",
            Self::VoterUnconnected => "peers",
            Self::EssentialTaskDown | Self::TaskFailed => "tasks",
        }
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}
