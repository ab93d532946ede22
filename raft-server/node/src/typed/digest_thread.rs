//! Computes the digests of copies of a state, while commands are applied.

use std::fmt;
use std::num::NonZeroU64;
use std::panic::{AssertUnwindSafe, RefUnwindSafe, UnwindSafe, catch_unwind};
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use raft_core::LogIndex;
use raft_core::ports::{DigestSink, StateMachine};

use crate::threads::digests::longer_digest_interval;

/// Computes one digest at a time. The last one may outlast the node: it holds nothing but memory.
#[derive(Default)]
pub(super) struct DigestThread {
    /// `None` outside of a node.
    pub(super) sink: Option<Arc<dyn DigestSink>>,
    /// The last change of the membership. Its digest is wanted at any interval.
    pub(super) membership: LogIndex,
    /// Its result is the time that the digest has taken.
    running: Option<JoinHandle<Duration>>,
    /// Set while digests take too long for the default interval.
    interval: Option<NonZeroU64>,
}

// `Managed` was released with these traits. A panic of the thread ends there, and leaves nothing half changed here.
impl UnwindSafe for DigestThread {}
impl RefUnwindSafe for DigestThread {}

impl DigestThread {
    /// Begins the digest of the state after this entry, unless the last one still runs or has taken too long.
    pub(super) fn begin(&mut self, index: LogIndex, mut copy: Box<dyn StateMachine>) {
        if let Some(ended) = self.running.take_if(|thread| thread.is_finished()) {
            self.interval = ended.join().ok().and_then(longer_digest_interval);
        }
        let is_due =
            index == self.membership || self.interval.is_none_or(|it| index.get() % it == 0);
        let Some(sink) = self.sink.as_ref().filter(|_| is_due && self.running.is_none()) else {
            return;
        };
        sink.begin(index);
        let own_sink = Arc::clone(sink);
        let compute = move || {
            let began = Instant::now();
            let digest = catch_unwind(AssertUnwindSafe(|| copy.state_digest().ok().flatten()));
            own_sink.end(index, digest.unwrap_or(None));
            began.elapsed()
        };
        match thread::Builder::new().name("raft-digest".to_owned()).spawn(compute) {
            Ok(thread) => self.running = Some(thread),
            Err(_) => sink.end(index, None),
        }
    }
}

impl fmt::Debug for DigestThread {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DigestThread").field("interval", &self.interval).finish_non_exhaustive()
    }
}
