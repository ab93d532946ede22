//! The limits of a test's waits.

use std::sync::{Condvar, MutexGuard, PoisonError, mpsc};
use std::thread;
use std::time::Duration;

/// How long a test waits for an event while the transport makes progress. A correct transport needs far less.
pub const WAIT_MAX: Duration = Duration::from_secs(60);

/// How long a test waits while nothing arrives.
#[derive(Clone, Copy, Debug)]
pub(super) struct Patience(pub(super) Duration);

impl Default for Patience {
    fn default() -> Self {
        Self::USUAL
    }
}

impl Patience {
    pub(super) const USUAL: Self = Self(Duration::from_secs(5));

    /// Waits until `wanted` returns true, for as long as `progress` changes. Returns whether it did.
    ///
    /// Counts steps instead of reading a clock, so that a pause of the whole process costs only one.
    pub(super) fn wait<'a, T>(
        self,
        changed: &Condvar,
        mut state: MutexGuard<'a, T>,
        wanted: impl Fn(&T) -> bool,
        progress: impl Fn(&T) -> u64,
    ) -> (MutexGuard<'a, T>, bool) {
        const STEP: Duration = Duration::from_millis(100);
        let (mut waited, mut idle) = (Duration::ZERO, Duration::ZERO);
        while !wanted(&state) {
            if idle >= self.0 || waited >= WAIT_MAX.max(self.0) {
                return (state, false);
            }
            let before = progress(&state);
            let step = changed.wait_timeout_while(state, STEP, |state| !wanted(state));
            state = step.unwrap_or_else(PoisonError::into_inner).0;
            waited += STEP;
            idle = if progress(&state) == before { idle + STEP } else { Duration::ZERO };
        }
        (state, true)
    }

    /// The results of calls that must not block. They run on a thread, which is left behind if one does.
    pub(super) fn without_blocking<T: Send + 'static>(
        self,
        what: &'static str,
        mut calls: impl Iterator<Item = T> + Send + 'static,
    ) -> impl Iterator<Item = T> {
        let (sender, results) = mpsc::sync_channel(0);
        thread::spawn(move || while sender.send(calls.next()).is_ok() {});
        std::iter::from_fn(move || {
            let result = results.recv_timeout(self.0);
            result.unwrap_or_else(|_| panic!("not within {:?}: {what}", self.0))
        })
    }
}
