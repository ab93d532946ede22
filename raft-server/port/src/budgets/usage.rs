//! What the budgets of requests and responses report.

use std::sync::atomic::{AtomicU64, Ordering};

/// The bytes that are charged at present, and how often a request waited for the budget of its response
/// (`waits`) or for space for itself.
#[derive(Debug, Default)]
pub struct Usage {
    pub(crate) charged_bytes: AtomicU64,
    pub(crate) charged_bytes_peak: AtomicU64,
    pub(crate) waits: AtomicU64,
    pub(crate) request_waits: AtomicU64,
    pub(crate) queries: AtomicU64,
}

impl Usage {
    pub(crate) fn add(&self, bytes: usize) {
        let total = self.charged_bytes.fetch_add(bytes as u64, Ordering::Relaxed) + bytes as u64;
        self.charged_bytes_peak.fetch_max(total, Ordering::Relaxed);
    }
}
