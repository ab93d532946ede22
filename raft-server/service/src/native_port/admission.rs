//! The refusals of the gate, in the words of the native protocol.

use raft_core::ReadableBytes;
use raft_server_protocol::space::{NoSpace, SpaceUse};
use raft_server_protocol::wire::Refusal;
use raft_server_store::etcd_types::Error;
use raft_server_store::etcd_types::etcd::AlarmType;

/// The range from which it is drawn when a client retries a command that has to wait for others, in milliseconds.
const RETRY_AFTER_MS: std::ops::Range<u32> = 200..400;

pub(super) fn refusal_for_alarm(alarm: AlarmType) -> Refusal {
    let reason = format!(
        "the alarm {} is raised: remove its cause, then run `etcdctl alarm disarm`",
        alarm.as_str_name()
    );
    Refusal::Invalid { reason }
}

pub(super) fn no_turn() -> Refusal {
    let reason = "other commands with long ranges wait for the log".to_owned();
    Refusal::Busy { retry_after_ms: fastrand::u32(RETRY_AFTER_MS), reason }
}

/// The client turns to another node.
pub(super) fn unavailable(error: &Error) -> Refusal {
    if *error == Error::STOPPED {
        Refusal::Stopped
    } else {
        Refusal::Unreadable { reason: error.to_string() }
    }
}

pub(super) fn refusal_for_space(no_space: NoSpace, space_use: SpaceUse) -> Refusal {
    match space_use {
        SpaceUse::Writes => Refusal::NoSpace(no_space),
        // A refusal that advises to free space does not suit the command that frees it.
        SpaceUse::Deletes | SpaceUse::Compacts => Refusal::Busy {
            retry_after_ms: fastrand::u32(RETRY_AFTER_MS),
            reason: format!(
                "the disk has {} free: few commands that add no data are accepted at a time",
                ReadableBytes(no_space.free_bytes)
            ),
        },
    }
}
