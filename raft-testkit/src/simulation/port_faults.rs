//! The faults of the ports on a machine.

use std::collections::BTreeMap;
use std::fmt::Debug;

use bytes::Bytes;
use raft_core::{LogId, PersistId};

use crate::port_call::PortCall;
use crate::sim_node::CommandFault;

/// The cause of every error that a simulated port returns.
pub(crate) const SIMULATED_FAULT: &str = "the test injected a failure";

/// The free space of a disk without a fault.
pub(crate) const AMPLE_BYTES: u64 = 1 << 40;

/// Whether a fault of the machine has caused an error.
pub(crate) fn is_simulated(error: &impl Debug) -> bool {
    let with_causes = format!("{error:?}");
    let is_ample = with_causes.contains(&format!("free_bytes: {AMPLE_BYTES}"));
    with_causes.contains(SIMULATED_FAULT) || (with_causes.contains("TooLittleSpace") && !is_ample)
}

/// They outlive the processes, except for those that [`PortFaults::on_crashed`] ends.
#[derive(Debug, Default)]
pub(crate) struct PortFaults {
    /// The next call of each of these kinds fails.
    pub(crate) failing: Vec<PortCall>,
    pub(crate) command_fault: Option<CommandFault>,
    /// How many calls of each kind were made.
    pub(crate) calls: BTreeMap<PortCall, u64>,
    /// The free space of the disk, if it has a limit. Without any, the writes of the log and of snapshots fail.
    pub(crate) free_bytes: Option<u64>,
    /// What the log may take for a follower that gets a snapshot, whatever is free.
    pub(crate) log_bytes_max: Option<u64>,
    /// Whether a write is reported again and again.
    pub(crate) repeats_reports: bool,
    /// The changes up to this one were made durable ahead of the node's call.
    pub(crate) written: Option<PersistId>,
    /// The last entry that the state machine of this process has flushed, or was restored to.
    pub(crate) state_at: Option<LogId>,
    /// A captured state that counts as made durable by the state machine.
    pub(crate) durable_state: Option<(LogId, Bytes)>,
}

impl PortFaults {
    /// Counts a call of a port. The error is the cause of its failure.
    pub(super) fn begin(&mut self, call: PortCall) -> Result<(), String> {
        *self.calls.entry(call).or_default() += 1;
        if let Some(place) = self.failing.iter().position(|&failing| failing == call) {
            self.failing.remove(place);
            return Err(SIMULATED_FAULT.to_owned());
        }
        if self.fails(call) {
            return Err(format!("no space is left on the disk: {SIMULATED_FAULT}"));
        }
        Ok(())
    }

    /// Whether the next call of this kind fails.
    pub(crate) fn fails(&self, call: PortCall) -> bool {
        let writes = [PortCall::Persist, PortCall::CreateSnapshot, PortCall::ReceiveSnapshot];
        self.failing.contains(&call) || (self.free_bytes == Some(0) && writes.contains(&call))
    }

    pub(super) const fn on_crashed(&mut self) {
        (self.log_bytes_max, self.written, self.state_at) = (None, None, None);
    }
}
