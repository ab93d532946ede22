//! What the sweep of a database shares with the writer and the readers.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc::SyncSender;
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError, Weak};

use raft_server_protocol::commands::Revision;
use tokio::sync::watch;

/// The figures of the sweep, and the requests for a full one. Requests have ascending numbers.
#[derive(Default, Debug)]
pub(crate) struct SweepState {
    is_sampled: AtomicBool,
    released_bytes: AtomicU64,
    bounds: Mutex<Bounds>,
    requested: AtomicU64,
    served: watch::Sender<u64>,
    wake: OnceLock<Weak<SyncSender<()>>>,
}

/// What bounds the space that a full sweep would free.
#[derive(Clone, Copy, Default, Debug)]
pub(crate) struct Bounds {
    pub(crate) compact_revision: Revision,
    /// It frees at most so much of the versions that this compaction has released.
    pub(crate) version_bytes: u64,
    /// The other records had this size after the last full sweep, or less later.
    pub(crate) record_bytes: u64,
}

impl SweepState {
    pub(crate) fn bounds(&self) -> MutexGuard<'_, Bounds> {
        self.bounds.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether the [samples](crate::format::sample) and the [totals](crate::format::total) cover all superseded versions.
    pub(crate) fn is_sampled(&self) -> bool {
        self.is_sampled.load(Ordering::Acquire)
    }

    pub(crate) fn set_sampled(&self, is_sampled: bool) {
        self.is_sampled.store(is_sampled, Ordering::Release);
    }

    /// The estimated bytes of the versions that are compacted and still on disk.
    pub(crate) fn released_bytes(&self) -> u64 {
        self.released_bytes.load(Ordering::Relaxed)
    }

    /// For the thread of the sweep.
    pub(crate) fn set_released_bytes(&self, bytes: u64) {
        self.released_bytes.store(bytes, Ordering::Relaxed);
    }

    /// Names what wakes the thread of the sweep. A database has one such thread.
    pub(crate) fn set_wake(&self, wake: Weak<SyncSender<()>>) {
        let _ = self.wake.set(wake);
    }

    /// Requests a full sweep. The future ends with it, or when the database is closed.
    pub(crate) fn request(&self) -> impl Future<Output = ()> + Send + use<> {
        let number = self.requested.fetch_add(1, Ordering::AcqRel) + 1;
        if let Some(wake) = self.wake.get().and_then(Weak::upgrade) {
            // One that is queued serves as well.
            let _ = wake.try_send(());
        }
        let mut served = self.served.subscribe();
        async move {
            let _ = served.wait_for(|served| *served >= number).await;
        }
    }

    /// The last request, unless it is served.
    pub(crate) fn open_request(&self) -> Option<u64> {
        Some(self.requested.load(Ordering::Acquire)).filter(|it| *it > *self.served.borrow())
    }

    /// Ends a request and all earlier ones.
    pub(crate) fn end_request(&self, number: u64) {
        self.served.send_replace(number);
    }
}
