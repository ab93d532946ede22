//! The refusals of the core, in the terms of the client protocol.

use std::time::Duration;

use raft_core::NodeId;
use raft_server_protocol::wire::{LeaderHint, Refusal, ResponseBody};

use super::members::refusal_of;

/// `hint` tells where clients reach a leader.
pub(super) fn for_client(
    refusal: raft_core::Refusal,
    hint: impl FnOnce(NodeId) -> LeaderHint,
) -> Refusal {
    match refusal {
        raft_core::Refusal::NotLeader { leader } => Refusal::NotLeader { leader: hint(leader) },
        raft_core::Refusal::NoLeader => Refusal::NoLeader,
        // The leader accepts commands again, or the target leads: the client retries either way.
        raft_core::Refusal::NotReady
        | raft_core::Refusal::NoReadIndex
        | raft_core::Refusal::TransferInProgress { .. } => Refusal::NotReady,
        raft_core::Refusal::TooStale { staleness } => {
            Refusal::TooStale { staleness_ms: staleness.map(whole_millis) }
        }
        raft_core::Refusal::Busy { budget, retry_after } => {
            let pause = u32::try_from(whole_millis(retry_after)).unwrap_or(u32::MAX);
            let retry_after_ms = fastrand::u32(pause..=pause.saturating_mul(2));
            Refusal::Busy { retry_after_ms, reason: budget.to_string() }
        }
        raft_core::Refusal::TooLarge { .. } => Refusal::Invalid { reason: refusal.to_string() },
        raft_core::Refusal::Membership(refusal) => refusal_of(refusal),
        raft_core::Refusal::InvalidTarget { .. } | raft_core::Refusal::NoTarget => {
            Refusal::NotTransferred { reason: refusal.to_string() }
        }
        raft_core::Refusal::Stopped => Refusal::Stopped,
    }
}

/// The response to a request that is refused whenever it is sent.
pub fn invalid(reason: &dyn std::fmt::Display) -> ResponseBody {
    ResponseBody::Refused(Refusal::Invalid { reason: reason.to_string() })
}

/// A duration in milliseconds, rounded up.
pub fn whole_millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos().div_ceil(1_000_000)).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ages_are_rounded_up_to_milliseconds() {
        let ages = [0, 1, 1_000, 2_001].map(|micros| whole_millis(Duration::from_micros(micros)));
        assert_eq!(ages, [0, 1, 1, 3]);
        assert_eq!(whole_millis(Duration::MAX), u64::MAX);
    }
}
