//! The alarms and the disk space that the gate of the service checks, as refusals of the native protocol.

use raft_core::ReadableBytes;
use raft_server_protocol::commands::{Command, Op};
use raft_server_protocol::space::{NoSpace, SpaceUse};
use raft_server_protocol::wire::Refusal;

use crate::service::Services;

/// The range from which it is drawn when a client retries a command that frees space and has to wait for
/// others, in milliseconds.
const RETRY_AFTER_MS: std::ops::Range<u32> = 200..400;

pub(super) fn admit(services: &Services, command: &Command) -> Result<(), Refusal> {
    let space_use = command.space_use();
    // A client opens a session before it deletes keys.
    if let Some(alarm) = services.alarm_against(space_use).filter(|_| command.op != Op::OpenSession)
    {
        let reason = format!(
            "the alarm {} is raised: remove its cause, then run `etcdctl alarm disarm`",
            alarm.as_str_name()
        );
        return Err(Refusal::Invalid { reason });
    }
    Ok(())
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
