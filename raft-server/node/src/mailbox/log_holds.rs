//! The entries that streams of commands keep from compaction.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use raft_core::Retention;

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
}

/// The hold of one stream. It ends when it is dropped.
#[derive(Debug)]
pub(crate) struct LogHold {
    holds: Arc<LogHolds>,
    id: u64,
}

impl LogHolds {
    pub(crate) const fn new(at_start: Option<Retention>) -> Self {
        let state = State { at_start, of_streams: BTreeMap::new(), last_id: 0 };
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

    /// Tells the core of the holds, if they have changed.
    pub(crate) fn pass_on(&self, core: &mut raft_core::Node) {
        if self.has_changed.load(Ordering::Acquire) {
            let state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
            self.has_changed.store(false, Ordering::Release);
            core.retain_log(state.of_streams.values().chain(&state.at_start).copied().collect());
        }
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
