//! Amounts that an identity or a connection may hold, at both ports together.

use std::collections::HashMap;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::{Arc, Mutex, PoisonError, Weak};

use tokio::sync::Notify;

use super::patience::note_queued;

/// A bound on the sum of its shares.
#[derive(Debug)]
pub struct Budget {
    used: AtomicUsize,
    max: usize,
    /// The callers of [`Budget::wait`]. The one that has `turn` waits for `freed`.
    waiting: AtomicUsize,
    /// How many of them have got their share.
    served: AtomicUsize,
    turn: tokio::sync::Mutex<()>,
    freed: Notify,
}

/// A part of a budget, which is returned when this is dropped.
#[derive(Debug)]
pub struct Share {
    budget: Arc<Budget>,
    amount: usize,
}

/// When a budget has room for an amount. No amount is too large for either rule.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Fit {
    /// When the whole amount is free. One above the budget needs, and gets, the whole budget.
    Whole,
    /// When anything is free: the last share may exceed the budget. For budgets that others overdraw.
    Any,
}

/// Counts a caller of [`Budget::wait`].
struct Waiter<'a>(&'a Budget);

impl Budget {
    /// An unused budget of `max`.
    pub fn new(max: usize) -> Arc<Self> {
        let (used, waiting, served, turn, freed) = Default::default();
        Arc::new(Self { used, max, waiting, served, turn, freed })
    }

    /// `None` if the budget is used up. The last share may exceed it.
    pub fn take(self: &Arc<Self>, amount: usize) -> Option<Share> {
        self.try_take(amount, Fit::Any)
    }

    /// `None` if there is no room, or others wait for it.
    pub fn try_take(self: &Arc<Self>, amount: usize, fit: Fit) -> Option<Share> {
        (self.waiting.load(SeqCst) == 0).then(|| self.take_if_free(amount, fit))?
    }

    /// Waits for room, in the order of the calls. The future must be polled whatever a client does.
    pub async fn wait(self: Arc<Self>, amount: usize, fit: Fit) -> Share {
        note_queued();
        self.waiting.fetch_add(1, SeqCst);
        let _waiter = Waiter(&self);
        let _turn = self.turn.lock().await;
        loop {
            if let Some(share) = self.take_if_free(amount, fit) {
                self.served.fetch_add(1, SeqCst);
                return share;
            }
            self.freed.notified().await;
        }
    }

    /// Takes an amount that is in use already.
    pub fn overdraw(self: &Arc<Self>, amount: usize) -> Share {
        self.used.fetch_add(amount, SeqCst);
        Share { budget: Arc::clone(self), amount }
    }

    /// The sum of its shares.
    pub fn used(&self) -> usize {
        self.used.load(SeqCst)
    }

    /// It rises while the callers of [`Budget::wait`] advance.
    pub fn served(&self) -> usize {
        self.served.load(SeqCst)
    }

    /// The size of the budget.
    pub const fn max(&self) -> usize {
        self.max
    }

    /// Whether nothing is free.
    pub fn is_used_up(&self) -> bool {
        self.used() >= self.max
    }

    /// Whether another share would have to wait.
    pub fn is_contended(&self) -> bool {
        self.is_used_up() || self.waiting.load(SeqCst) > 0
    }

    fn take_if_free(self: &Arc<Self>, amount: usize, fit: Fit) -> Option<Share> {
        let (amount, needed) = match fit {
            Fit::Whole => (amount.min(self.max), amount.min(self.max)),
            Fit::Any => (amount, 1),
        };
        let add = |used: usize| (self.max.saturating_sub(used) >= needed).then(|| used + amount);
        self.used.fetch_update(SeqCst, SeqCst, add).ok()?;
        Some(Share { budget: Arc::clone(self), amount })
    }

    fn free(&self, amount: usize) {
        self.used.fetch_sub(amount, SeqCst);
        if self.waiting.load(SeqCst) > 0 {
            self.freed.notify_one();
        }
    }
}

impl Share {
    pub(crate) const fn amount(&self) -> usize {
        self.amount
    }

    /// The budget that this share counts against.
    pub fn budget(&self) -> Arc<Budget> {
        Arc::clone(&self.budget)
    }

    /// Whether the other shares leave anything free. The largest of several that grow by this rule can always go on.
    pub fn may_grow(&self) -> bool {
        self.budget.used().saturating_sub(self.amount) < self.budget.max
    }

    /// Returns a part, or overdraws the budget.
    pub fn resize(&mut self, amount: usize) {
        let before = std::mem::replace(&mut self.amount, amount);
        match before.checked_sub(amount) {
            Some(excess) => self.budget.free(excess),
            None => drop(self.budget.used.fetch_add(amount - before, SeqCst)),
        }
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.budget.free(self.amount);
    }
}

impl Drop for Waiter<'_> {
    fn drop(&mut self) {
        self.0.waiting.fetch_sub(1, SeqCst);
    }
}

/// A budget for each identity. It exists while it is in use.
#[derive(Debug)]
pub struct ByIdentity {
    max: usize,
    budgets: Mutex<HashMap<String, Weak<Budget>>>,
}

impl ByIdentity {
    /// Gives each identity a budget of `max`.
    pub fn new(max: usize) -> Self {
        Self { max, budgets: Mutex::default() }
    }

    /// The budget of an identity, created on first use.
    pub fn of(&self, identity: &str) -> Arc<Budget> {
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
