//! What a start does about snapshots, before the core exists.
//!
//! The reset of the log decides whether an interrupted install took place. If it did, the log begins
//! after the snapshot, and the state machine is restored to it, perhaps again. If it did not, the
//! leader sends the snapshot again.

use raft_core::ports::StateMachine;
use raft_core::{LogId, LogIndex, TermRuns};

use super::host::Snapshots;
use crate::error::StartError;

/// The name by which log filters select this file.
const TARGET: &str = "raft_server::node::snapshots::recovery";

/// Where the state machine is when the core is created.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Position {
    /// The last entry that it has applied.
    pub(crate) applied: LogId,
    /// A later entry of the log that parts of it have applied, and which is therefore committed.
    pub(crate) replays_to: Option<LogId>,
    /// The last entry whose effect is durable in the state machine or in a snapshot.
    pub(crate) durable: LogIndex,
    /// The latest snapshot that it covers.
    pub(crate) snapshot: Option<LogId>,
}

/// Restores the state machine if it is behind the base of the log, and finds its position in it.
///
/// # Errors
/// When the state machine fails, or the log, the state machine and the snapshots do not fit
/// together.
pub(crate) fn recover(
    applied: LogIndex,
    terms: &TermRuns,
    snapshots: Option<&Snapshots>,
    state_machine: &mut dyn StateMachine,
) -> Result<Position, StartError> {
    let (base, last) = (terms.base(), terms.last());
    let diverged =
        |applied| StartError::Diverged { applied, first: base.index.next(), last: last.index };
    let in_log =
        |it| terms.term_at(it).map(|term| LogId::new(term, it)).ok_or_else(|| diverged(it));
    if let Some(snapshots) = snapshots {
        snapshots.on_opened(state_machine.state_check());
        if let Some(format) = state_machine.files_format() {
            snapshots.set_files_format(format);
        }
        snapshots.remove_unusable(terms);
        snapshots.sample_space();
    }
    let held = snapshots.map(Snapshots::list).unwrap_or_default();
    let latest = held.iter().rev().map(|held| held.last).find(|&last| terms.contains(last));
    let applied = if applied < base.index {
        let (snapshots, latest) = snapshots.zip(latest).ok_or_else(|| diverged(applied))?;
        snapshots
            .restore(latest, state_machine)
            .map_err(|error| StartError::Restore { last: latest, error })?;
        latest
    } else {
        in_log(applied)?
    };
    let ahead = Some(state_machine.replays_to()).filter(|&it| it > applied.index);
    let replays_to = ahead.map(in_log).transpose()?;
    let covered = latest.filter(|latest| latest.index <= applied.index);
    let durable = match snapshots {
        Some(snapshots) => {
            snapshots.on_flushed(applied.index);
            snapshots.gate().inspect(|gate| gate.on_recovered());
            let in_snapshot = covered.map_or(LogIndex::ZERO, |last| last.index);
            snapshots.on_machine_durable(state_machine.durable_applied()?);
            snapshots.machine_durable().max(in_snapshot)
        }
        None => LogIndex::ZERO,
    };
    Ok(Position { applied, replays_to, durable, snapshot: covered })
}

impl Snapshots {
    /// Removes the snapshots that do not fit to the log: those that end before its base cannot be
    /// continued, and those that end at no entry of it were received and not installed.
    fn remove_unusable(&self, terms: &TermRuns) {
        self.remove_before(terms.base().index);
        for last in self.list().into_iter().map(|snapshot| snapshot.last) {
            if terms.contains(last) {
                continue;
            }
            tracing::info!(target: TARGET, %last, base = %terms.base(), "removing a snapshot that the log does not continue");
            if let Err(error) = self.store().remove(last) {
                let error: &dyn std::error::Error = &error;
                tracing::warn!(target: TARGET, %last, error, "a snapshot cannot be removed");
            }
        }
    }
}
