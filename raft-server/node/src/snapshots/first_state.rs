//! The state with which a cluster begins.

use std::io::Read;

use raft_core::ports::{SnapshotSource, StateMachine, StorageFailure};
use raft_core::{LogId, LogIndex, Membership};

use super::host::Snapshots;
use crate::capture::{CapturePurpose, Captured};
use crate::error::{BoxError, StartError};
use crate::source_io::SourceReader;

/// Bytes of two states that are compared at a time.
const COMPARED_BYTES: u64 = 256 << 10;

/// Returns the first state. It receives the state machine of the node.
pub(crate) type OpenFirstState = Box<
    dyn FnOnce(&mut dyn StateMachine) -> Result<Box<dyn SnapshotSource>, StorageFailure> + Send,
>;

/// The state with which a founder is to begin.
pub(crate) struct FirstState {
    pub(crate) open: OpenFirstState,
    pub(crate) membership: Membership,
    /// Whether an earlier start has stored a first state, and written the log.
    pub(crate) is_repeated: bool,
}

impl Snapshots {
    /// Stores the first state as a snapshot, and restores the state machine to it, which has applied up to
    /// `applied`. The log is still empty: after a failure or a crash the next start does this again.
    ///
    /// A repetition stores nothing, and fails if its state is another one: the node may have voted with the first.
    pub(crate) fn install_first_state(
        &self,
        FirstState { open, membership, is_repeated }: FirstState,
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
        let mut source = open(state_machine).map_err(|error| failed(&error))?;
        if !is_repeated {
            let captured = Captured { last, source, purpose: CapturePurpose::Durability };
            let copied = self.copy(captured, (last.index, membership), || false);
            copied.map_err(|error| failed(&error))?;
        } else if !self.has_first_state(&mut *source).map_err(|error| failed(&error))? {
            return Err(StartError::NotEmpty);
        }
        self.restore(last, state_machine).map_err(|error| failed(&error))?;
        match state_machine.durable_applied()? {
            durable if durable > last.index => Err(failed(&format_args!(
                "the state machine reports entry {durable} as applied after a restore to entry {last}: its \
                 `restore` must take the index from its argument"
            ))),
            _ => Ok(()),
        }
    }

    fn has_first_state(&self, source: &mut dyn SnapshotSource) -> Result<bool, BoxError> {
        let Some(mut stored) = self.store().open(LogId::FIRST_STATE)? else { return Ok(false) };
        loop {
            let (mut part, mut stored_part) = (Vec::new(), Vec::new());
            SourceReader(source).take(COMPARED_BYTES).read_to_end(&mut part)?;
            SourceReader(&mut *stored).take(COMPARED_BYTES).read_to_end(&mut stored_part)?;
            if part != stored_part || (part.len() as u64) < COMPARED_BYTES {
                return Ok(part == stored_part);
            }
        }
    }
}
