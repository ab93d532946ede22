//! The kinds of faults and of orders, and the setups from which each is left out.

use serde::{Deserialize, Serialize};

use super::setup::{Deployment, Setup};

/// What a step of a plan does to its machine.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Kind {
    Crash,
    ShutDown,
    /// The member of one group stops, and its host runs on.
    StopMember,
    Pause,
    SlowDisk,
    HangDisk,
    HangMachine,
    SlowMachine,
    SlowSnapshotStore,
    /// The disk has less free space than its reserve.
    SmallDisk,
    FullDisk,
    CutLink,
    CutDirection,
    Isolate,
    /// It keeps its links to two machines only.
    Strand,
    /// It hears nobody.
    Deafen,
    /// Nobody hears it.
    Mute,
    CorruptTransfers,
    FailingCall,
    RepeatedReports,
    ClockJump,
    ClockRate,
    HoldBack,
    /// All links get other conditions.
    Network,
    LateOffers,
    DamagedSnapshots,
    /// The new disk has the incarnation of a clock that is early or late.
    LostDisk,
    CrashInMerge,
    /// The machine never returns.
    Leave,
    /// The machine starts with its disk of an earlier cluster.
    EarlierDisk,
    FlippedBit,
    FileCutShort,
    /// That of one shard in a `MemoryEngine`.
    DamagedCheckpoint,
    Split,
    Merge,
    Abort,
    Move,
    AddLearner,
    Add,
    Remove,
    Demote,
    Transfer,
    Priority,
    /// Other timeouts for the whole cluster, and leases on or off.
    Settings,
    Decommission,
    Drain,
    /// The machine is stopped if the answer is that it may be.
    StopIfSafe,
}

impl Kind {
    /// Those that can last for ever.
    pub(super) const LASTING: &[Self] = &[
        Self::Crash,
        Self::ShutDown,
        Self::StopMember,
        Self::Pause,
        Self::SlowDisk,
        Self::HangDisk,
        Self::HangMachine,
        Self::SlowMachine,
        Self::SlowSnapshotStore,
        Self::SmallDisk,
        Self::FullDisk,
        Self::CutLink,
        Self::CutDirection,
        Self::Isolate,
        Self::Strand,
        Self::Deafen,
        Self::Mute,
        Self::CorruptTransfers,
    ];
    /// The other faults.
    pub(super) const SUDDEN: &[Self] = &[
        Self::FailingCall,
        Self::RepeatedReports,
        Self::ClockJump,
        Self::ClockRate,
        Self::HoldBack,
        Self::Network,
        Self::LateOffers,
        Self::DamagedSnapshots,
        Self::LostDisk,
        Self::CrashInMerge,
        Self::Leave,
        Self::EarlierDisk,
        Self::FlippedBit,
        Self::FileCutShort,
        Self::DamagedCheckpoint,
    ];
    pub(super) const ORDERS: &[Self] = &[
        Self::Split,
        Self::Merge,
        Self::Abort,
        Self::Move,
        Self::AddLearner,
        Self::Add,
        Self::Remove,
        Self::Demote,
        Self::Transfer,
        Self::Priority,
        Self::Settings,
        Self::Decommission,
        Self::Drain,
        Self::StopIfSafe,
    ];

    pub(super) fn all() -> impl Iterator<Item = Self> {
        [Self::LASTING, Self::SUDDEN, Self::ORDERS].into_iter().flatten().copied()
    }

    /// Whether the world adds it to the runs of another runner: a fault of a machine or a link that ends no process.
    fn is_added(self) -> bool {
        use Kind::{ClockJump, ClockRate, HoldBack, LateOffers, Network, RepeatedReports};
        let ends = [Self::Crash, Self::ShutDown, Self::StopMember, Self::SmallDisk, Self::FullDisk];
        Self::LASTING.contains(&self) && !ends.contains(&self)
            || [ClockJump, ClockRate, HoldBack, LateOffers, Network, RepeatedReports]
                .contains(&self)
    }

    /// Whether it occurs only in the runs that have paid for its preparation. None of these goes without it.
    pub(super) const fn is_prepared(self) -> bool {
        matches!(
            self,
            Self::EarlierDisk | Self::FlippedBit | Self::FileCutShort | Self::DamagedCheckpoint
        )
    }

    /// How often it is drawn. A merge often finds its shards apart, and then moves one.
    #[expect(clippy::wildcard_enum_match_arm, reason = "the usual weight")]
    pub(super) const fn weight(self) -> usize {
        match self {
            Self::Merge => 5,
            Self::Crash | Self::CrashInMerge | Self::EarlierDisk | Self::DamagedCheckpoint => 4,
            Self::Split | Self::Isolate => 3,
            Self::Abort | Self::Move | Self::Network => 2,
            _ => 1,
        }
    }

    /// `docs/testing/world.md` gives the reason wherever it has a meaning, and is left out all the same.
    #[expect(clippy::wildcard_enum_match_arm, reason = "the others occur everywhere")]
    pub(super) fn occurs_in(self, setup: &Setup) -> bool {
        match self {
            _ if setup.is_of_runner() => self.is_added(),
            Self::Split | Self::Merge | Self::Abort | Self::CrashInMerge => {
                setup.deployment == Deployment::Shards
            }
            Self::StopMember | Self::Decommission | Self::Drain => {
                setup.deployment.has_hosts() && !setup.is_mild
            }
            Self::ClockJump | Self::ClockRate => !setup.has_leases,
            Self::FlippedBit | Self::FileCutShort => setup.has_files,
            Self::DamagedCheckpoint => {
                setup.deployment == Deployment::Shards && !setup.shares_engine && !setup.is_mild
            }
            Self::EarlierDisk => setup.has_earlier_cluster,
            Self::SmallDisk => setup.measures_disks && !setup.is_mild,
            Self::Leave
            | Self::Add
            | Self::Remove
            | Self::Demote
            | Self::Transfer
            | Self::Priority
            | Self::Settings
            | Self::StopIfSafe => !setup.is_mild,
            _ => true,
        }
    }
}
