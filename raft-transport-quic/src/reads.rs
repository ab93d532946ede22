//! Counts what is read from the streams of a connection.

use std::sync::atomic::{AtomicU64, Ordering};

use tokio::sync::Notify;

/// The reads of messages on one connection. Acknowledgements and keep-alives of QUIC are none.
#[derive(Default, Debug)]
pub(crate) struct Reads {
    count: AtomicU64,
    counted: Notify,
}

impl Reads {
    /// Counts a read.
    pub(crate) fn record(&self) {
        self.count.fetch_add(1, Ordering::Relaxed);
        self.counted.notify_waiters();
    }

    pub(crate) fn count(&self) -> u64 {
        self.count.load(Ordering::Relaxed)
    }

    /// Returns with the next read.
    pub(crate) async fn next(&self) {
        self.counted.notified().await;
    }
}
