//! The deadlines of a worker's groups, behind one timer of the runtime.

use std::collections::BTreeSet;
use std::pin::Pin;
use std::task::Context;

use tokio::time::{Instant, Sleep, sleep_until};

/// Most cycles put their deadline off. That only changes a field: the key keeps its place in the order until its
/// earlier deadline has passed.
#[derive(Debug, Default)]
pub(super) struct Timers {
    by_key: Vec<Timer>,
    order: BTreeSet<(Instant, usize)>,
    sleep: Option<Pin<Box<Sleep>>>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Timer {
    deadline: Option<Instant>,
    /// Its place in the order; never after `deadline`.
    listed_at: Option<Instant>,
}

impl Timers {
    pub(super) fn set(&mut self, key: usize, deadline: Option<Instant>) {
        if key >= self.by_key.len() {
            self.by_key.resize(key + 1, Timer::default());
        }
        let timer = &mut self.by_key[key];
        timer.deadline = deadline;
        if let Some(deadline) = deadline.filter(|&it| timer.listed_at.is_none_or(|at| it < at)) {
            if let Some(before) = timer.listed_at.replace(deadline) {
                self.order.remove(&(before, key));
            }
            self.order.insert((deadline, key));
        }
    }

    /// Adds the keys whose deadlines have passed, and has the task woken for the next deadline.
    pub(super) fn poll_due(&mut self, context: &mut Context<'_>, due: &mut Vec<usize>) {
        while let Some(&(first, _)) = self.order.first() {
            let sleep = self.sleep.get_or_insert_with(|| Box::pin(sleep_until(first)));
            if sleep.deadline() != first {
                sleep.as_mut().reset(first);
            }
            if sleep.as_mut().poll(context).is_pending() {
                return;
            }
            self.take_due(Instant::now().max(first), due);
        }
    }

    fn take_due(&mut self, now: Instant, due: &mut Vec<usize>) {
        while let Some(&(_, key)) = self.order.first().filter(|first| first.0 <= now) {
            self.order.pop_first();
            match std::mem::take(&mut self.by_key[key]).deadline {
                Some(deadline) if deadline <= now => due.push(key),
                later => self.set(key, later),
            }
        }
    }
}
