//! When and why a host has taken a recording.

use core::time::Duration;

use crate::recorded::recorded;
use crate::types::Timestamp;

/// What the host notes on a recording that it takes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Label {
    /// Why it takes it.
    pub cause: Cause,
    /// The time of the node. One before its last step counts as the time of that step.
    pub now: Timestamp,
    /// The same moment as the time since 1970, if the host knows it. A replay shows it, and orders by it only what no
    /// message connects.
    pub unix_time: Option<Duration>,
}

/// Why a host takes a recording.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Cause {
    /// Somebody has requested it.
    Request,
    /// The node has lost its leader, or has another one.
    LeaderChange,
    /// The disk of the node is stalled, the node has not run or given no service for a while, or a follower is silent.
    Stall,
    /// The host has raised an alarm.
    Alarm,
    /// The node stops, because an assertion has failed.
    Assertion,
    /// The node stops, because its disk or its state machine has failed.
    Failure,
    /// The node is shut down.
    Shutdown,
}

recorded!(Label { cause, now, unix_time });
recorded!(
    enum Cause {
        Request,
        LeaderChange,
        Stall,
        Alarm,
        Assertion,
        Failure,
        Shutdown,
    }
);

impl Cause {
    /// A word for names of files and for logs.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Request => "request",
            Self::LeaderChange => "leader",
            Self::Stall => "stall",
            Self::Alarm => "alarm",
            Self::Assertion => "assertion",
            Self::Failure => "failure",
            Self::Shutdown => "shutdown",
        }
    }

    /// The cause with this [name](Self::name).
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        let running = [Self::Request, Self::LeaderChange, Self::Stall, Self::Alarm];
        let mut all = running.into_iter().chain([Self::Assertion, Self::Failure, Self::Shutdown]);
        all.find(|cause| cause.name() == name)
    }

    /// Whether the node makes no step after a recording with this cause.
    #[must_use]
    pub const fn is_stop(self) -> bool {
        matches!(self, Self::Assertion | Self::Failure | Self::Shutdown)
    }
}
