//! Amounts that an identity or a connection may hold.

use std::collections::HashMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError, Weak};

use super::options::ServiceLimits;

/// Snapshots for etcd that a node saves at a time. Each takes a thread, and about the size of the store on its disk.
pub(super) const SNAPSHOTS_MAX: usize = 2;
/// Large revisions that are being sent to the watches of one identity. Each is in memory as a whole.
const LARGE_REVISIONS_MAX: usize = 3;

/// A bound on the sum of its shares.
#[derive(Debug)]
pub(crate) struct Budget {
    used: AtomicUsize,
    max: usize,
}

/// A part of a budget, which is returned when this is dropped.
#[derive(Debug)]
pub(crate) struct Share {
    budget: Arc<Budget>,
    amount: usize,
}

impl Budget {
    pub(crate) fn new(max: usize) -> Arc<Self> {
        Arc::new(Self { used: AtomicUsize::new(0), max })
    }

    /// `None` if the budget is used up. The last share may exceed it, so that no amount is too large.
    pub(crate) fn take(self: &Arc<Self>, amount: usize) -> Option<Share> {
        let before = self.used.fetch_add(amount, Ordering::Relaxed);
        Some(Share { budget: Arc::clone(self), amount }).filter(|_| before < self.max)
    }

    /// Takes an amount that is in use already.
    pub(crate) fn overdraw(self: &Arc<Self>, amount: usize) -> Share {
        self.used.fetch_add(amount, Ordering::Relaxed);
        Share { budget: Arc::clone(self), amount }
    }

    /// The sum of its shares.
    pub(crate) fn used(&self) -> usize {
        self.used.load(Ordering::Relaxed)
    }

    pub(crate) fn is_used_up(&self) -> bool {
        self.used.load(Ordering::Relaxed) >= self.max
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.budget.used.fetch_sub(self.amount, Ordering::Relaxed);
    }
}

/// A budget for each identity. It exists while it is in use.
#[derive(Debug)]
pub(crate) struct ByIdentity {
    max: usize,
    budgets: Mutex<HashMap<String, Weak<Budget>>>,
}

impl ByIdentity {
    pub(crate) fn new(max: usize) -> Self {
        Self { max, budgets: Mutex::default() }
    }

    pub(crate) fn of(&self, identity: &str) -> Arc<Budget> {
        let mut budgets = self.budgets.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(budget) = budgets.get(identity).and_then(Weak::upgrade) {
            return budget;
        }
        if budgets.len() == budgets.capacity() {
            budgets.retain(|_, budget| budget.strong_count() > 0);
        }
        let budget = Budget::new(self.max);
        budgets.insert(identity.to_owned(), Arc::downgrade(&budget));
        budget
    }
}

/// The budgets of the services.
#[derive(Debug)]
pub(super) struct Budgets {
    pub(super) watches: ByIdentity,
    pub(super) event_bytes: ByIdentity,
    pub(super) large_revisions: ByIdentity,
    pub(super) keep_alives: ByIdentity,
    pub(super) snapshots: Arc<Budget>,
}

impl Budgets {
    pub(super) fn new(limits: &ServiceLimits) -> Self {
        Self {
            watches: ByIdentity::new(limits.watches_max),
            event_bytes: ByIdentity::new(limits.event_bytes_max),
            large_revisions: ByIdentity::new(LARGE_REVISIONS_MAX),
            keep_alives: ByIdentity::new(limits.keep_alives_max),
            snapshots: Budget::new(SNAPSHOTS_MAX),
        }
    }
}
