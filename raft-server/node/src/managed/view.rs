//! What a managed state machine shares with the handles and the driver of its node.

use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use raft_core::LogIndex;

use super::envelope::{CommandId, Envelope, MARK};
use crate::encoding::EncodingError;
use crate::error::StreamError;

/// The name under which the members agree on the version.
pub(crate) const AGREEMENT: &str = "state-machine";

/// The versions of digests of outputs. Equal outputs do not show that states are equal again.
pub(crate) const OF_OUTPUTS: std::ops::Range<u32> = 2 << 30..3 << 30;

const SKIPPED_MAX: usize = 1 << 16;

#[derive(Debug)]
pub(crate) struct ManagedView {
    pub(crate) version_max: u32,
    /// Whether a command decodes in a version.
    pub(crate) check: fn(u32, &[u8]) -> Result<(), EncodingError>,
    pub(crate) state: Mutex<ViewState>,
}

#[derive(Debug, Default)]
pub(crate) struct ViewState {
    pub(crate) version: u32,
    /// Whether the log has envelopes. Before that, a member may be unable to read one.
    pub(crate) has_begun: bool,
    /// While the log has entries of the earlier version.
    pub(crate) switched_at: Option<LogIndex>,
    pub(crate) waits_for_command: bool,
    /// The calls of `NodeHandle::upgrade` in progress.
    pub(crate) upgrades: usize,
    /// The latest commands that were not executed, ascending.
    pub(crate) skipped: VecDeque<LogIndex>,
}

impl ManagedView {
    pub(crate) fn state(&self) -> MutexGuard<'_, ViewState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The highest version that this node makes the members agree on, if it leads.
    pub(crate) fn version_wanted(&self) -> u32 {
        let state = self.state();
        if state.waits_for_command && state.upgrades == 0 {
            state.version
        } else {
            self.version_max
        }
    }

    /// The entry for a command that every member can decode. An id needs a log that has envelopes.
    pub(crate) fn entry(
        &self,
        id: Option<CommandId<'_>>,
        command: &Bytes,
    ) -> Result<Bytes, EncodingError> {
        let ViewState { version, has_begun, .. } = *self.state();
        (self.check)(version, command)?;
        if has_begun {
            Ok(Envelope::Command { version, id }.around(command))
        } else if command.starts_with(MARK) {
            Err(EncodingError::needs_upgrade(version))
        } else {
            Ok(command.clone())
        }
    }

    pub(crate) fn on_skipped(&self, index: LogIndex) {
        let skipped = &mut self.state().skipped;
        if skipped.len() >= SKIPPED_MAX {
            skipped.pop_front();
        }
        skipped.push_back(index);
    }

    /// The command that an applied entry has made the state machine execute.
    pub(crate) fn executed(
        &self,
        index: LogIndex,
        entry: &Bytes,
    ) -> Result<Option<Bytes>, StreamError> {
        let Ok(Some((envelope, command))) = Envelope::of(entry) else {
            return Ok(Some(entry.clone()));
        };
        let skipped = &self.state().skipped;
        match skipped.binary_search(&index) {
            Err(0) if skipped.len() >= SKIPPED_MAX => {
                Err(StreamError::Compacted { next: index, first: skipped[0] })
            }
            found => {
                Ok((found.is_err() && matches!(envelope, Envelope::Command { .. }))
                    .then_some(command))
            }
        }
    }
}
