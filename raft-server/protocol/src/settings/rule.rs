//! The rules of `raft-core` for settings, in the words of the configuration file.

use std::time::Duration;

use raft_core::{CompactionPolicy, ConfigError, LimitName};

/// A rule that settings break. The message names the keys of the configuration file, and what to do.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum BrokenRule {
    /// The heartbeats are too rare for the election timeout.
    #[error(
        "heartbeat_interval ({heartbeat:?}) must be above zero and at most a third of election_timeout \
         ({election:?}), so that a lost heartbeat causes no election: raise election_timeout to \
         {needed:?} or lower heartbeat_interval"
    )]
    Heartbeat {
        /// `heartbeat_interval`.
        heartbeat: Duration,
        /// `election_timeout`.
        election: Duration,
        /// An election timeout that fits.
        needed: Duration,
    },
    /// A disk would count as stalled during a write of ordinary length.
    #[error(
        "storage_stall_timeout ({stall:?}) must be at least twice election_timeout ({election:?}): raise it"
    )]
    StallTimeout {
        /// `storage_stall_timeout`.
        stall: Duration,
        /// `election_timeout`.
        election: Duration,
    },
    /// A lease depends on `check_quorum`.
    #[error("lease is on and check_quorum is off: turn check_quorum on, or lease off")]
    LeaseWithoutCheckQuorum,
    /// A lease would end before the next heartbeat can renew it.
    #[error(
        "a lease lasts election_timeout ({election:?}) without lease_clock_drift_max ({drift:?}), \
         which must be more than heartbeat_interval ({heartbeat:?}): raise election_timeout or lower \
         one of the others"
    )]
    LeaseTooShort {
        /// `lease_clock_drift_max`.
        drift: Duration,
        /// `heartbeat_interval`.
        heartbeat: Duration,
        /// `election_timeout`.
        election: Duration,
    },
    /// A limit is zero.
    #[error("{0} must be at least 1")]
    Zero(&'static str),
    /// A command of the permitted size can never be accepted.
    #[error(
        "limit_command_bytes ({command}) needs a limit_unapplied_bytes of at least {needed}, but \
         that is {unapplied}: such a command would always be refused; raise limit_unapplied_bytes \
         or lower limit_command_bytes"
    )]
    CommandAboveBudget {
        /// `limit_command_bytes`.
        command: u64,
        /// The weight of such a command.
        needed: u64,
        /// `limit_unapplied_bytes`.
        unapplied: u64,
    },
    /// The transport drops messages that the limits permit.
    #[error(
        "limit_append_bytes ({append}) and limit_command_bytes ({command}) permit messages of \
         {message} bytes between nodes, which drop those of more than {transport} bytes: lower the \
         higher of the two"
    )]
    AboveFrame {
        /// The longest message that the limits permit.
        message: u64,
        /// `limit_append_bytes`.
        append: u64,
        /// `limit_command_bytes`.
        command: u64,
        /// The longest message that nodes exchange.
        transport: u64,
    },
    /// A budget of compaction is below the one that it extends.
    #[error(
        "{key} ({value}) must be at least {lower_key} ({lower}): raise {key} or lower {lower_key}"
    )]
    BelowBudget {
        /// The budget that is too low.
        key: &'static str,
        /// Its value.
        value: u64,
        /// The budget that it extends.
        lower_key: &'static str,
        /// The value of that.
        lower: u64,
    },
    /// A rule without a message of its own here.
    #[error(transparent)]
    Other(ConfigError),
}

impl From<ConfigError> for BrokenRule {
    fn from(violation: ConfigError) -> Self {
        match violation {
            ConfigError::HeartbeatIntervalTooLong { heartbeat, election } => {
                let needed = heartbeat.max(Duration::from_millis(1)).saturating_mul(5);
                Self::Heartbeat { heartbeat, election, needed }
            }
            ConfigError::StallTimeoutTooShort { stall, election } => {
                Self::StallTimeout { stall, election }
            }
            ConfigError::ZeroLimit(name) => {
                key_of_limit(name).map_or(Self::Other(violation), Self::Zero)
            }
            ConfigError::CommandExceedsBudget { command, needed, unapplied } => {
                Self::CommandAboveBudget { command, needed, unapplied }
            }
            ConfigError::LeaseWithoutCheckQuorum => Self::LeaseWithoutCheckQuorum,
            ConfigError::LeaseTooShort { drift, heartbeat, election } => {
                Self::LeaseTooShort { drift, heartbeat, election }
            }
            ConfigError::MessageExceedsTransport { message, append, command, transport } => {
                Self::AboveFrame { message, append, command, transport }
            }
            other @ (ConfigError::ZeroNodeId | _) => Self::Other(other),
        }
    }
}

impl BrokenRule {
    /// The rules that the budgets of compaction break: each must be at least the one before it.
    #[must_use]
    pub fn of_compaction(policy: &CompactionPolicy) -> Vec<Self> {
        let kept = ("compaction_kept_bytes", policy.kept_bytes_max);
        let follower = ("compaction_follower_bytes", policy.follower_bytes_max);
        let snapshot = ("compaction_snapshot_bytes", policy.snapshot_bytes_max);
        let pairs = [(kept, follower), (follower, snapshot)].into_iter();
        let broken = pairs.filter(|((_, lower), (_, value))| value < lower);
        broken
            .map(|((lower_key, lower), (key, value))| Self::BelowBudget {
                key,
                value,
                lower_key,
                lower,
            })
            .collect()
    }
}

/// The key of a limit of `raft-core`.
const fn key_of_limit(name: LimitName) -> Option<&'static str> {
    Some(match name {
        LimitName::AppendEntries => "limit_append_entries",
        LimitName::AppendBytes => "limit_append_bytes",
        LimitName::InflightAppends => "limit_inflight_appends",
        LimitName::InflightBytes => "limit_inflight_bytes",
        LimitName::CommandBytes => "limit_command_bytes",
        LimitName::UnappliedBytes => "limit_unapplied_bytes",
        LimitName::TailBytes => "limit_tail_bytes",
        LimitName::ApplyBytes | _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limit_of_zero_is_named_by_its_key() {
        let rule = |name| BrokenRule::from(ConfigError::ZeroLimit(name));
        assert_eq!(rule(LimitName::TailBytes), BrokenRule::Zero("limit_tail_bytes"));
        let without_a_key = ConfigError::ZeroLimit(LimitName::ApplyBytes);
        assert_eq!(rule(LimitName::ApplyBytes), BrokenRule::Other(without_a_key));
    }

    #[test]
    fn budgets_of_compaction_may_be_equal() {
        let mut policy = CompactionPolicy::default();
        (policy.kept_bytes_max, policy.follower_bytes_max, policy.snapshot_bytes_max) = (5, 5, 5);
        assert_eq!(BrokenRule::of_compaction(&policy), []);
        policy.snapshot_bytes_max = 4;
        assert_eq!(BrokenRule::of_compaction(&policy).len(), 1);
    }
}
