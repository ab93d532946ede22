//! Keeps a restart from going back in time, with the commit index in the log store.
//!
//! Each persist of the core carries the commit index, so a busy node needs no further write. But the last entries before
//! a pause are committed after their persist. A node that restarts without a quorum would not apply them again.
//! So an idle node stores the index alone, and after a restart a query waits until the log is applied up to it.

use std::time::Duration;

use bytes::Bytes;
use raft_core::ports::HardState;
use raft_core::{BrokenMark, Entries, Input, Persist, PersistId, RequestId};

use super::state::Driver;
use super::stored_commit::StoredCommit;

/// How long a commit index waits for a persist of the core.
const DELAY: Duration = Duration::from_secs(1);

impl Driver {
    /// Runs a query that needs no confirmation, on no older state than the node had before its start.
    pub(super) fn query_after_replay(&mut self, id: RequestId, query: Bytes) {
        if self.core.applied_index() < self.shared.commit_at_start && self.has_timers() {
            self.stored_commit.queries.push((id, query));
        } else {
            self.threads.query(id, query);
        }
    }

    /// Begins the replay of the log for callers that wait, and runs their queries after it.
    pub(super) fn step_replay(&mut self) {
        let StoredCommit { queries, has_begun_replay, .. } = &mut self.stored_commit;
        if self.core.applied_index() >= self.shared.commit_at_start {
            queries.drain(..).for_each(|(id, query)| self.threads.query(id, query));
            return;
        }
        let nobody_waits = queries.is_empty() && self.shared.apply_waiters.is_empty();
        if !(nobody_waits || *has_begun_replay) {
            *has_begun_replay = true;
            // The core dispatches entries with any step. Without a peer its first one comes with the election timeout.
            self.step(Input::Persisted(PersistId(0)));
        }
    }

    /// Stores the commit index if it has waited for long enough, or if the group has fallen asleep.
    pub(super) fn step_stored_commit(&mut self) {
        if self.core.commit_index() <= self.stored_commit.index {
            return;
        }
        let later = self.now.after(DELAY);
        let deadline = *self.stored_commit.deadline.get_or_insert(later);
        if deadline <= self.now || self.schedule.as_ref().is_some_and(|it| it.is_asleep()) {
            self.stored_commit.deadline = Some(later);
            self.store_commit();
        }
    }

    pub(super) fn store_commit(&mut self) {
        let commit = self.core.commit_index();
        let is_permitted = || self.clock.host().simulation().is_none_or(|it| it.may_store_commit());
        if commit > self.stored_commit.index && self.ending.halt.is_none() && is_permitted() {
            self.store_hard_state();
        }
    }

    pub(super) fn store_hard_state(&mut self) {
        self.store_with_mark(None);
    }

    /// The change follows all persists of the core, so the log has the entry, and term and vote are those of the last
    /// persist. It repeats the number of that persist: its report tells the core nothing new.
    pub(super) fn store_with_mark(&mut self, broken: Option<BrokenMark>) {
        let (term, voted_for) = (self.core.term(), self.core.voted_for());
        let commit = self.core.commit_index();
        let persist = Persist {
            id: self.stored_commit.last_persist,
            hard_state: Some(HardState { term, voted_for, commit }),
            reset: None,
            truncate_from: None,
            entries: Entries::new(),
            broken,
        };
        self.stored_commit.on_persist(&persist);
        self.stored_commit.own_write.begin(self.counters.persists.get(), self.now);
        self.threads.persist(persist);
    }
}
