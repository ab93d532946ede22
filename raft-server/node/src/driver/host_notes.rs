//! Adds to the recording what the node knows and its core does not.

use std::collections::BTreeMap;

use raft_core::ports::ConnectionFailure;
use raft_core::recording::Note;
use raft_core::{Node, NodeId, Timestamp};

use crate::error::StopReason;
use crate::observation::health::Health;
use crate::observation::peer_refusals::RefusedBy;
use crate::shared::Shared;

/// What was noted last.
#[derive(Debug, Default)]
pub(super) struct HostNotes {
    refused_by: BTreeMap<NodeId, RefusedBy>,
    health: Health,
    has_lost_data: bool,
}

impl HostNotes {
    /// Notes what has changed. Returns whether the health has.
    pub(super) fn update(&mut self, now: Timestamp, core: &mut Node, shared: &Shared) -> bool {
        for ((peer, failure), reason) in shared.refusals.take_failures() {
            core.note(now, Note::Connection { peer, failure, reason });
        }
        let before = std::mem::replace(&mut self.refused_by, shared.refused_by());
        for (&peer, refused) in self.refused_by.iter().filter(|it| before.get(it.0) != Some(it.1)) {
            let (failure, reason) = (ConnectionFailure::Refused, refused.reason.clone());
            core.note(now, Note::Connection { peer, failure, reason });
        }
        if !self.has_lost_data && shared.history.get().has_lost_data {
            self.has_lost_data = true;
            core.note(now, Note::LostData);
        }
        let health = shared.health.get();
        if health == Health::Leaving || std::mem::replace(&mut self.health, health) == health {
            return false;
        }
        let is_fit = health == Health::Healthy;
        core.note(now, if is_fit { Note::Fit } else { Note::Unfit(health.to_string()) });
        true
    }
}

/// The note of a stop. It omits the texts of errors, which may quote a command.
pub(super) fn of_stop(reason: &StopReason) -> Note {
    // RocksDB passes on the error of the system only as text.
    let is_full = format!("{reason:?}").to_lowercase().contains("no space");
    let space = if is_full { " (the disk is full)" } else { "" };
    Note::Failed(match reason {
        StopReason::Shutdown | StopReason::ShutdownTimedOut { .. } | StopReason::RuntimeEnded => {
            return Note::ShutDown;
        }
        StopReason::DirectoryChanged(_) => "its data directory was replaced or deleted".into(),
        StopReason::Storage(_) => format!("its log store failed{space}"),
        StopReason::StateMachineStorage(_) => {
            format!("its state machine failed to use its storage{space}")
        }
        StopReason::Restore { .. } => "its state machine failed to restore a snapshot".into(),
        StopReason::Halted(_) | StopReason::StateMachinePanicked { .. } => {
            "its state machine failed at an entry".into()
        }
        StopReason::UnsupportedCommand { index, .. } => {
            format!("its release cannot apply entry {index}")
        }
        StopReason::Yielded(_) => "it yielded to another history".into(),
        StopReason::LeftBehind(_) => "a recovery has left it behind".into(),
        StopReason::Panicked { part, .. } => format!("its {part} panicked"),
    })
}
