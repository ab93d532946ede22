//! Which commands a leader accepts by the free space of its disk.

use std::sync::Arc;

use raft_core::RoleKind;
use raft_server_node::NodeHandle;
use raft_server_protocol::commands::{Command, Outcome, TxnOpResult};
use raft_server_protocol::space::{SpaceMonitor, SpaceReport, SpaceUse};
use raft_server_protocol::wire::{Refusal, ResponseBody};

/// The range from which it is drawn when a client retries a command that frees space and has to wait for
/// others, in milliseconds.
const RETRY_AFTER_MS: std::ops::Range<u32> = 200..400;

/// The free space of the node's disk; nothing is refused if it is not monitored.
#[derive(Debug)]
pub(super) struct DiskSpace(Option<Arc<SpaceMonitor>>);

impl DiskSpace {
    pub(super) const fn new(monitor: Option<Arc<SpaceMonitor>>) -> Self {
        Self(monitor)
    }

    pub(super) fn report(&self) -> Option<SpaceReport> {
        self.0.as_ref().map(|monitor| monitor.report())
    }

    /// Refuses a command for which the disk of a leader has too little space. A leader accepts no
    /// forwarded commands then, so that other nodes redirect their clients to it.
    pub(super) fn admit(
        &self,
        node: &NodeHandle,
        command: &Command,
        command_bytes: usize,
    ) -> Result<(), Refusal> {
        let Some(monitor) = &self.0 else { return Ok(()) };
        match node.leadership().role {
            RoleKind::Leader => {}
            RoleKind::Follower | RoleKind::PreCandidate | RoleKind::Candidate => return Ok(()),
        }
        let space_use = command.space_use();
        monitor.admit(space_use).map_err(|no_space| match space_use {
            SpaceUse::Writes => Refusal::NoSpace(no_space),
            // A refusal that advises to free space does not suit the command that frees it.
            SpaceUse::Deletes | SpaceUse::Compacts => Refusal::Busy {
                retry_after_ms: fastrand::u32(RETRY_AFTER_MS),
                reason: format!(
                    "the disk has {} bytes free: few commands that add no data are accepted at a time",
                    no_space.free_bytes
                ),
            },
        })?;
        monitor.charge(command_bytes as u64, 0);
        Ok(())
    }

    /// Takes note of what a command has written.
    pub(super) fn completed(&self, response: &ResponseBody) {
        if let (Some(monitor), ResponseBody::Output(output)) = (&self.0, response) {
            monitor.charge(0, deleted_keys(&output.outcome));
        }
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
