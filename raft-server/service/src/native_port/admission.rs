//! The alarms and the disk space that the gate of the service checks, as refusals of the native protocol.

use raft_core::ReadableBytes;
use raft_server_protocol::commands::{Command, Op, Outcome, TxnOpResult};
use raft_server_protocol::space::SpaceUse;
use raft_server_protocol::wire::{Refusal, ResponseBody};

use crate::service::Services;

/// The range from which it is drawn when a client retries a command that frees space and has to wait for
/// others, in milliseconds.
const RETRY_AFTER_MS: std::ops::Range<u32> = 200..400;

pub(super) fn admit(services: &Services, command: &Command, bytes: usize) -> Result<(), Refusal> {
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
    services.admit_to_disk(space_use, bytes).map_err(|no_space| match space_use {
        SpaceUse::Writes => Refusal::NoSpace(no_space),
        // A refusal that advises to free space does not suit the command that frees it.
        SpaceUse::Deletes | SpaceUse::Compacts => Refusal::Busy {
            retry_after_ms: fastrand::u32(RETRY_AFTER_MS),
            reason: format!(
                "the disk has {} free: few commands that add no data are accepted at a time",
                ReadableBytes(no_space.free_bytes)
            ),
        },
    })
}

/// Takes note of what a command has written.
pub(super) fn completed(services: &Services, response: &ResponseBody) {
    if let ResponseBody::Output(output) = response {
        services.charge_deletion(|| deleted_keys(&output.outcome));
    }
}

fn deleted_keys(outcome: &Outcome) -> u64 {
    match outcome {
        Outcome::DeleteRange(deleted) => deleted.count,
        Outcome::Txn(result) => {
            let of_result = |result: &TxnOpResult| match result {
                TxnOpResult::DeleteRange(deleted) => deleted.count,
                TxnOpResult::Put { .. } | TxnOpResult::Range(_) => 0,
            };
            result.results.iter().map(of_result).sum()
        }
        Outcome::Put { .. }
        | Outcome::Compact
        | Outcome::SessionOpened { .. }
        | Outcome::OutputNotKept
        | Outcome::SessionLimits(_)
        | Outcome::Refused(_) => 0,
    }
}
