//! Follows the state machine of a whole node by the steps of its core, for the checker.

use std::collections::VecDeque;

use raft_core::{Effect, Entry, Input, LogId, LogIndex, RequestId, SnapshotTaken};

use crate::feed::Feed;

/// What the state machine of one process has to do.
#[derive(Default)]
pub(crate) struct Applying {
    /// In this order, each with the record of its step.
    work: VecDeque<(Work, u64)>,
    /// Whether the core has not learned yet how far the state machine is.
    pub(crate) is_starting: bool,
    /// The checker knows the requests of this process by ids after this one: each process counts its own from 1.
    pub(crate) requests_before: u64,
}

enum Work {
    /// An entry, and the proposal that waits for it.
    Entry(Entry, Option<RequestId>),
    Restore(LogId),
}

impl Applying {
    /// The id under which the checker knows a request of the core.
    pub(crate) const fn checked_id(&self, id: RequestId) -> RequestId {
        RequestId(self.requests_before + id.get())
    }

    pub(crate) fn restores(&self) -> bool {
        self.work.iter().any(|(work, _)| matches!(work, Work::Restore(_)))
    }

    /// The record of the last work up to this index, and the snapshot if that work is a restore.
    pub(crate) fn last_up_to(&self, index: LogIndex) -> Option<(u64, Option<LogId>)> {
        let (work, record) = self.work.iter().take_while(|(it, _)| it.index() <= index).last()?;
        Some((*record, if let Work::Restore(last) = work { Some(*last) } else { None }))
    }

    /// Passes on what an input reports about the state machine.
    pub(crate) fn on_input(&mut self, feed: &mut Feed<'_>, input: &Input, record: u64) {
        if let Input::Applied(last) = input {
            self.on_applied(feed, *last, record);
        } else if let Input::ApplyFailed(failure) = input {
            self.on_applied(feed, failure.index.previous(), record);
            // The core requests the failed entry and those after it again, unless a snapshot replaces them.
            let kept = self.work.iter().position(|(work, _)| matches!(work, Work::Restore(_)));
            self.work.drain(..kept.unwrap_or(self.work.len()));
        } else if let Input::DurablyApplied(index)
        | Input::SnapshotTaken(SnapshotTaken::Durable { last: LogId { index, .. } }) =
            input
        {
            feed.checker.on_durably_applied(feed.at, *index);
        }
    }

    pub(crate) fn on_effect(&mut self, effect: &Effect, record: u64) {
        if let Effect::Apply(batch) = effect {
            let work = batch.iter().map(|next| Work::Entry(next.entry.clone(), next.request));
            self.work.extend(work.map(|work| (work, record)));
        } else if let Effect::RestoreSnapshot(last) = effect {
            self.work.push_back((Work::Restore(*last), record));
        }
    }

    fn on_applied(&mut self, feed: &mut Feed<'_>, last: LogIndex, record: u64) {
        let (checker, at) = (&mut *feed.checker, feed.at);
        if std::mem::take(&mut self.is_starting) && self.work.is_empty() {
            return checker.on_applied_before(at, last);
        }
        let done = self.work.partition_point(|(work, _)| work.index() <= last);
        for (work, _) in self.work.drain(..done).collect::<Vec<_>>() {
            match work {
                Work::Entry(entry, request) => {
                    checker.on_apply(at, &entry, record);
                    if let Some(request) = request {
                        checker.on_acknowledged(at, &entry, record);
                        checker.on_proposal_applied(self.checked_id(request), &entry, record);
                    }
                }
                Work::Restore(last) => checker.on_restore(at, last, record),
            }
        }
    }
}

impl Work {
    const fn index(&self) -> LogIndex {
        match self {
            Self::Entry(entry, _) => entry.id.index,
            Self::Restore(last) => last.index,
        }
    }
}
