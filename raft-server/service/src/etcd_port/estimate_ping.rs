//! Answers the pings with which gRPC for Go estimates the bandwidth together with a later response.
//!
//! That client sends such a ping after each response, unless the last one is unanswered. With short responses that
//! doubles the wake-ups and the writes on both sides. It only decides whether to widen its window of 64 KiB, and has no
//! time limit for the answer. So the answer waits until half as many bytes are written. Other pings do not wait.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use tokio::time::Instant;

/// The whole frames. The payload is a constant of that client.
pub(super) const PING: &[u8] = b"\0\0\x08\x06\0\0\0\0\0\x02\x04\x10\x10\x09\x0e\x07\x07";
pub(super) const ANSWER: &[u8] = b"\0\0\x08\x06\x01\0\0\0\0\x02\x04\x10\x10\x09\x0e\x07\x07";

/// A write is followed by the answer if so many bytes were written since the last one, or so much time has passed.
pub(super) const WRITTEN_BYTES_MAX: usize = 32 << 10;
pub(super) const TIME_MAX: Duration = Duration::from_secs(5);

/// Whether a ping was taken from the bytes of the client, and is not answered yet. Clones share that.
#[derive(Clone, Default)]
pub(super) struct HeldPing(Arc<AtomicBool>);

/// Decides when the writer of a connection adds the answer.
pub(super) struct Answers {
    held: HeldPing,
    /// When the last one was written, and the bytes since.
    last: Instant,
    written_bytes: usize,
    has_written_since_flush: bool,
}

impl HeldPing {
    /// Returns false if another one is held: h2 answers this one then, within its limits.
    pub(super) fn hold(&self) -> bool {
        !self.0.swap(true, Relaxed)
    }
}

impl Answers {
    pub(super) fn new(held: HeldPing) -> Self {
        Self { held, last: Instant::now(), written_bytes: 0, has_written_since_flush: false }
    }

    pub(super) const fn on_write(&mut self, bytes: usize) {
        self.written_bytes = self.written_bytes.saturating_add(bytes);
        self.has_written_since_flush = true;
    }

    /// What to append when h2 flushes. Only then has it written all its frames to their ends.
    pub(super) fn on_flush(&mut self) -> &'static [u8] {
        let is_due = std::mem::take(&mut self.has_written_since_flush)
            && self.held.0.load(Relaxed)
            && (self.written_bytes >= WRITTEN_BYTES_MAX || self.last.elapsed() >= TIME_MAX);
        if !is_due {
            return &[];
        }
        self.held.0.store(false, Relaxed);
        (self.last, self.written_bytes) = (Instant::now(), 0);
        ANSWER
    }
}
