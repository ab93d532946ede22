//! The state with which a cluster begins.

use raft_core::ports::{SnapshotSource, StateMachine, StorageFailure};
use raft_core::{LogId, LogIndex, Membership};

use super::host::Snapshots;
use crate::capture::{CapturePurpose, Captured};
use crate::error::StartError;

/// Returns the first state. It receives the state machine of the node.
pub(crate) type OpenFirstState = Box<
    dyn FnOnce(&mut dyn StateMachine) -> Result<Box<dyn SnapshotSource>, StorageFailure> + Send,
>;

impl Snapshots {
    /// Stores the first state as a snapshot, and restores the state machine to it, which has applied up to
    /// `applied`. The log is still empty: after a failure or a crash the next start does this again.
    pub(crate) fn install_first_state(
        &self,
        open: OpenFirstState,
        membership: Membership,
        applied: LogIndex,
        state_machine: &mut dyn StateMachine,
    ) -> Result<(), StartError> {
        let last = LogId::FIRST_STATE;
        let failed = |error: &dyn std::fmt::Display| StartError::FirstState(error.to_string());
        if applied > last.index {
            return Err(failed(&format_args!(
                "the state machine has applied up to entry {applied} of a log that this node does not have. If \
                 that log is lost, replace the member; to import that state, capture it and start with an \
                 empty state machine"
            )));
        }
        let source = open(state_machine).map_err(|error| failed(&error))?;
        let captured = Captured { last, source, purpose: CapturePurpose::Durability };
        self.copy(captured, (last.index, membership), || false).map_err(|error| failed(&error))?;
        self.restore(last, state_machine).map_err(|error| failed(&error))?;
        match state_machine.durable_applied()? {
            durable if durable > last.index => Err(failed(&format_args!(
                "the state machine reports entry {durable} as applied after a restore to entry {last}: its \
                 `restore` must take the index from its argument"
            ))),
            _ => Ok(()),
        }
    }
}
