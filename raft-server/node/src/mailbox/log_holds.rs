//! The entries that streams of commands keep from compaction.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use raft_core::{Entry, LogIndex, Retention};

use super::recovered_weight::RecoveredWeight;
use crate::prefetch::prefetch;

/// The holds of a node. Streams change them without waking the driver, which looks at the beginning of each cycle.
#[derive(Debug)]
pub(crate) struct LogHolds {
    state: Mutex<State>,
    has_changed: AtomicBool,
}

#[derive(Debug)]
struct State {
    /// From the start of the node until a stream has read past it.
    at_start: Option<Retention>,
    of_streams: BTreeMap<u64, Retention>,
    last_id: u64,
    recovered: RecoveredWeight,
}

/// The hold of one stream. It ends when it is dropped.
#[derive(Debug)]
pub(crate) struct LogHold {
    holds: Arc<LogHolds>,
    id: u64,
}

impl LogHolds {
    /// For a core that has not made a step.
    pub(crate) fn new(at_start: Option<Retention>, core: &raft_core::Node) -> Self {
        let recovered = RecoveredWeight::of(core);
        let state = State { at_start, of_streams: BTreeMap::new(), last_id: 0, recovered };
        Self { state: Mutex::new(state), has_changed: AtomicBool::new(at_start.is_some()) }
    }

    /// A stream that continues the hold of the start gets at least its budget.
    pub(crate) fn hold(self: &Arc<Self>, retention: &mut Retention) -> LogHold {
        let id = self.change(|state| {
            if let Some(at_start) = state.at_start.filter(|it| retention.after <= it.after) {
                retention.bytes_max = retention.bytes_max.max(at_start.bytes_max);
            }
            state.last_id += 1;
            state.of_streams.insert(state.last_id, *retention);
            state.last_id
        });
        LogHold { holds: Arc::clone(self), id }
    }

    /// Tells the core of the holds, if they have changed. Returns the first and the last entry to read for
    /// [`Self::on_weighed`], if any are.
    pub(crate) fn pass_on(&self, core: &mut raft_core::Node) -> Option<(LogIndex, LogIndex)> {
        if !self.has_changed.load(Ordering::Acquire) {
            return None;
        }
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        self.has_changed.store(false, Ordering::Release);
        let holds: Vec<_> = state.of_streams.values().chain(&state.at_start).copied().collect();
        let read = state.recovered.next_read(&holds, core.log_base().index);
        core.retain_log(holds.into_iter().map(|hold| state.recovered.correct(hold)).collect());
        read
    }

    /// Prefetches what most cycles use.
    pub(crate) fn prefetch(&self) {
        prefetch(&self.has_changed);
    }

    /// The first ones of those entries were read.
    pub(crate) fn on_weighed(&self, entries: &[Entry]) {
        self.change(|state| state.recovered.on_read(entries));
    }

    fn change<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        self.has_changed.store(true, Ordering::Release);
        change(&mut state)
    }
}

impl LogHold {
    pub(crate) fn set(&self, retention: Retention) {
        self.holds.change(|state| {
            let Some(before) = state.of_streams.insert(self.id, retention) else { return };
            state.at_start.take_if(|it| (before.after..retention.after).contains(&it.after));
        });
    }
}

impl Drop for LogHold {
    fn drop(&mut self) {
        self.holds.change(|state| state.of_streams.remove(&self.id));
    }
}
