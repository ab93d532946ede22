//! The order of a pool's jobs: groups with quick calls do not wait behind all groups with slow calls.

use std::collections::VecDeque;
use std::time::Duration;

use raft_core::GroupId;
use rustc_hash::FxHashMap;

const SLOW_CALL: Duration = Duration::from_millis(1);
/// A slow call adds two to the score of its group, and a quick call subtracts one. So a group becomes slow neither by one
/// preempted call, nor quick by a read between two flushes.
const SLOW_SCORE: u8 = 3;
const SCORE_MAX: u8 = 6;

/// One slow job alternates with all quick jobs that wait, so neither kind starves.
#[derive(Debug)]
pub(super) struct JobQueue<T> {
    quick: VecDeque<T>,
    slow: VecDeque<T>,
    /// The quick jobs that come before the next slow job; at most all of them.
    quick_due: usize,
    /// No score is zero.
    scores: FxHashMap<GroupId, u8>,
}

impl<T> JobQueue<T> {
    pub(super) fn len(&self) -> usize {
        self.quick.len() + self.slow.len()
    }

    pub(super) fn push(&mut self, group: Option<GroupId>, job: T) {
        let is_slow = group.and_then(|group| self.scores.get(&group)) >= Some(&SLOW_SCORE);
        if is_slow { self.slow.push_back(job) } else { self.quick.push_back(job) }
    }

    /// The next job, and whether its group is slow.
    pub(super) fn pop(&mut self) -> Option<(T, bool)> {
        if self.quick_due == 0
            && let Some(job) = self.slow.pop_front()
        {
            self.quick_due = self.quick.len();
            return Some((job, true));
        }
        self.quick_due = self.quick_due.saturating_sub(1);
        Some((self.quick.pop_front()?, false))
    }

    pub(super) fn on_call(&mut self, group: GroupId, took: Duration) {
        if took >= SLOW_CALL {
            let score = self.scores.entry(group).or_default();
            *score = SCORE_MAX.min(*score + 2);
        } else if let Some(score) = self.scores.get_mut(&group) {
            *score -= 1;
            if *score == 0 {
                self.scores.remove(&group);
            }
        }
    }
}

impl<T> Default for JobQueue<T> {
    fn default() -> Self {
        let (quick, slow, scores) = Default::default();
        Self { quick, slow, quick_due: 0, scores }
    }
}
