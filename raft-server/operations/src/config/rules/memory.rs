//! Divides the memory budget among the limits that are not set.

use raft_core::Limits;
use raft_server_port::options::ServiceLimits;
use raft_server_port::{
    CONNECTION_RESPONSE_BYTES_MAX_DEFAULT, IDENTITY_REQUEST_BYTES_MAX_DEFAULT,
    IDENTITY_RESPONSE_BYTES_MAX_DEFAULT,
};

use super::etcd_limits;
use super::findings::{Findings, Problem};
use crate::config::defaults::{RECORDING_BYTES, RECORDING_BYTES_MIN};
use crate::config::memory::MemoryBudget;
use crate::config::quantity::Size;
use crate::config::settings::Settings;

/// Sets each limit on memory that has no value of its own. The log and the state machine take their shares themselves.
pub(super) fn divide(settings: &mut Settings, findings: &mut Findings) -> MemoryBudget {
    let budget =
        settings.memory_bytes.map_or_else(MemoryBudget::of_process, |it| MemoryBudget(it.0));
    if budget.bytes() < MemoryBudget::BYTES_MIN {
        findings.problems.push(Problem::MemoryBytes(Size(budget.bytes())));
    }
    let raft = Limits::default();
    let usual_command = raft.command_bytes_max.max(etcd_limits::command_bytes(settings));
    let command = settings.limit_command_bytes.map_or(usual_command, |it| it.0);
    let commands = |count| command.saturating_mul(count);
    for (limit, full_bytes, bytes_min) in [
        (&mut settings.limit_unapplied_bytes, raft.unapplied_bytes_max, commands(4)),
        (&mut settings.limit_inflight_bytes, raft.inflight_bytes_max, commands(2)),
        (&mut settings.limit_tail_bytes, raft.tail_bytes_max, commands(2)),
        (
            &mut settings.limit_identity_request_bytes,
            IDENTITY_REQUEST_BYTES_MAX_DEFAULT as u64,
            commands(2),
        ),
        (
            &mut settings.limit_identity_response_bytes,
            IDENTITY_RESPONSE_BYTES_MAX_DEFAULT as u64,
            commands(2),
        ),
        (
            &mut settings.limit_connection_response_bytes,
            CONNECTION_RESPONSE_BYTES_MAX_DEFAULT as u64,
            commands(1),
        ),
        (
            &mut settings.limit_event_bytes,
            ServiceLimits::default().event_bytes_max as u64,
            commands(2),
        ),
        (&mut settings.recording_bytes, RECORDING_BYTES, 4 * RECORDING_BYTES_MIN),
    ] {
        limit.get_or_insert_with(|| Size(budget.share(full_bytes).max(bytes_min).min(full_bytes)));
    }
    budget
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limits_shrink_with_the_budget_unless_they_are_set_or_a_command_needs_them() {
        let mebibytes = |text: &str| {
            let (mut settings, mut findings) =
                (toml::from_str::<Settings>(text).unwrap(), Findings::default());
            divide(&mut settings, &mut findings);
            let limits = [
                settings.limit_unapplied_bytes,
                settings.limit_tail_bytes,
                settings.limit_identity_request_bytes,
            ];
            findings.problems.is_empty().then(|| limits.map(|limit| limit.unwrap().0 >> 20))
        };
        assert_eq!(mebibytes("memory_bytes = '64GiB'"), Some([64, 64, 128]));
        assert_eq!(mebibytes("memory_bytes = '1GiB'"), Some([32, 32, 64]));
        assert_eq!(mebibytes("memory_bytes = '128MiB'"), Some([8, 4, 8]));
        assert_eq!(
            mebibytes("memory_bytes = '128MiB'\nlimit_tail_bytes = '1GiB'"),
            Some([8, 1024, 8])
        );
        assert_eq!(
            mebibytes("memory_bytes = '128MiB'\netcd_request_bytes_max = '10MiB'"),
            Some([40, 20, 20])
        );
        assert_eq!(mebibytes("memory_bytes = 128"), None);
    }
}
