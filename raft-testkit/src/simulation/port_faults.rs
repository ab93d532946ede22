//! The faults of the ports on a machine.

use std::collections::BTreeMap;

use crate::port_call::PortCall;
use crate::sim_node::CommandFault;

/// The cause of every error that a simulated port returns.
pub(crate) const SIMULATED_FAULT: &str = "the test injected a failure";

/// They outlive the processes.
#[derive(Debug, Default)]
pub(crate) struct PortFaults {
    /// The next call of each of these kinds fails.
    pub(crate) failing: Vec<PortCall>,
    pub(crate) command_fault: Option<CommandFault>,
    /// How many calls of each kind were made.
    pub(crate) calls: BTreeMap<PortCall, u64>,
}

impl PortFaults {
    /// Counts a call of a port. The error is the cause of its failure.
    pub(super) fn begin(&mut self, call: PortCall) -> Result<(), String> {
        *self.calls.entry(call).or_default() += 1;
        let Some(place) = self.failing.iter().position(|&failing| failing == call) else {
            return Ok(());
        };
        self.failing.remove(place);
        Err(SIMULATED_FAULT.to_owned())
    }
}
