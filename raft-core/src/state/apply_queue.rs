//! The path of an entry from committed to applied.

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::time::Duration;

use super::effects::Effects;
use super::fetches::Fetches;
use crate::config::{ApplyFailurePolicy, Config};
use crate::effect::{CommittedEntries, Effect, Outcome};
use crate::entries::Entries;
use crate::entry::Entry;
use crate::event::Event;
use crate::input::EntriesFetched;
use crate::log::Log;
use crate::recorded::recorded;
use crate::types::{FetchId, LogId, LogIndex, RequestId, Term, Timestamp};

/// The first retry of a failed entry is due immediately, the second after this delay; the delay
/// doubles with each further failure.
const RETRY_DELAY_MIN: Duration = Duration::from_millis(50);
/// The longest delay between a failure and the next retry.
const RETRY_DELAY_MAX: Duration = Duration::from_secs(5);
/// For a command that did not fit. A shorter pause would cost more requests than it saves time.
const RETRY_AFTER_MIN: Duration = Duration::from_millis(5);

/// The entries that the state machine has yet to apply, and the requests that wait for it.
///
/// `applied <= dispatched <= min(commit, persisted)`.
#[derive(Clone, Debug, Default)]
pub(crate) struct ApplyQueue {
    applied: LogIndex,
    /// The last entry that was dispatched to the state machine.
    dispatched: LogIndex,
    /// The last entry whose effect does not depend on the log after a crash: it is durable in the
    /// state machine or in a snapshot. Ahead of `applied` only while a snapshot is installed.
    durable: LogIndex,
    /// The last entry of the snapshot to which the state machine is being restored.
    restoring: Option<LogIndex>,
    /// Batches that are dispatched and not applied yet: (last index, bytes).
    outstanding: VecDeque<(LogIndex, u64)>,
    outstanding_bytes: u64,
    /// The pending request to the store for the next entries.
    pending_fetch: Option<FetchId>,
    /// The store returned no usable entries; they are requested again with the next append or
    /// heartbeat.
    fetch_failed: bool,
    /// The entry at which the state machine failed; nothing is dispatched until it is retried.
    failed: Option<LogIndex>,
    /// When the failed entry is retried.
    retry_at: Timestamp,
    /// The delay of the retry after the next failure; zero after each success.
    retry_delay: Duration,
    /// Entries of proposals that this node has accepted or forwarded, and that are not applied here,
    /// ascending by index.
    proposed: VecDeque<ProposedEntry>,
    /// The sum of their weights.
    proposed_bytes: u64,
    /// Confirmed reads that wait for the state machine to reach an index, ascending.
    reads: VecDeque<(LogIndex, Vec<RequestId>)>,
}

/// An entry with a proposal.
#[derive(Clone, Copy, Debug)]
struct ProposedEntry {
    index: LogIndex,
    term: Term,
    /// The request of this node that waits for it; `None` if another node forwarded the proposal.
    request: Option<RequestId>,
    weight_bytes: u64,
    proposed_at: Timestamp,
}

recorded! {
    ApplyQueue {
        applied, dispatched, durable, restoring, outstanding, outstanding_bytes, pending_fetch,
        fetch_failed, failed, retry_at, retry_delay, proposed, proposed_bytes, reads,
    }
}
recorded!(ProposedEntry { index, term, request, weight_bytes, proposed_at });

/// Entries: committed, dispatched, applied.
impl ApplyQueue {
    /// The queue of a node whose log begins after `base`: the state machine has applied as much.
    pub(crate) fn starting_after(base: LogIndex) -> Self {
        Self { applied: base, dispatched: base, durable: base, ..Self::default() }
    }

    /// The last entry that the state machine has applied.
    #[inline]
    pub(crate) const fn applied(&self) -> LogIndex {
        self.applied
    }

    /// The last entry that was dispatched to the state machine.
    #[inline]
    pub(crate) const fn dispatched(&self) -> LogIndex {
        self.dispatched
    }

    /// Emits the next batches for the state machine, or the request for entries that are no longer in
    /// memory, until batches of `bytes_max` are outstanding. `ready` is the last entry that is committed
    /// and durable here.
    pub(super) fn dispatch_to(
        &mut self,
        log: &Log,
        ready: LogIndex,
        bytes_max: u64,
        fetches: &mut Fetches,
        effects: &mut Effects,
    ) {
        if self.failed.is_some() || self.pending_fetch.is_some() || self.fetch_failed {
            return;
        }
        while self.dispatched < ready && self.outstanding_bytes < bytes_max {
            let from = self.dispatched.next();
            let remaining_bytes = bytes_max - self.outstanding_bytes;
            let Some(entries) = log.slice(from, ready, usize::MAX, remaining_bytes) else {
                let last = ready.min(log.tail_first().previous());
                let request = fetches.request(from, last, remaining_bytes);
                self.pending_fetch = Some(request.id);
                effects.push(Effect::FetchEntries(request));
                return;
            };
            let Some(batch) = self.dispatch(entries) else { return };
            effects.push_with(|| Effect::Apply(batch));
        }
    }

    /// The store reported the result of a fetch. Returns a batch for the state machine if the
    /// entries are those that it needs next.
    pub(super) fn on_entries_fetched(
        &mut self,
        log: &Log,
        ready: LogIndex,
        fetched: &EntriesFetched,
    ) -> Option<CommittedEntries> {
        if self.pending_fetch != Some(fetched.id) {
            return None;
        }
        self.pending_fetch = None;
        if fetched.from != self.dispatched.next() {
            return None;
        }
        let usable: Entries = fetched
            .entries
            .iter()
            .take_while(|entry| entry.index() <= ready && log.terms().contains(entry.id))
            .cloned()
            .collect();
        if usable.first().is_some_and(|entry| entry.index() == fetched.from) {
            self.dispatch(usable)
        } else {
            self.fetch_failed = true;
            None
        }
    }

    /// An append or a heartbeat is processed: entries that the store did not return may be
    /// requested again.
    pub(crate) const fn retry_failed_fetch(&mut self) {
        self.fetch_failed = false;
    }

    #[inline]
    fn dispatch(&mut self, entries: Entries) -> Option<CommittedEntries> {
        let last = entries.last().map(Entry::index)?;
        let bytes = entries.iter().map(Entry::weight_bytes).sum();
        let requests = self.requests_for(&entries);
        self.dispatched = last;
        self.outstanding.push_back((last, bytes));
        self.outstanding_bytes += bytes;
        Some(CommittedEntries::new(entries, requests))
    }

    /// The state machine has applied every entry up to `index`, which is above the last one.
    #[inline]
    pub(super) fn on_applied(&mut self, index: LogIndex) {
        assert!(index > self.applied, "the applied index never falls");
        self.applied = index;
        self.retry_delay = Duration::ZERO;
        self.dispatched = self.dispatched.max(index);
        while let Some(&(last, bytes)) = self.outstanding.front()
            && last <= index
        {
            self.outstanding_bytes -= bytes;
            self.outstanding.pop_front();
        }
        self.remove_proposed_to(index);
        self.restoring = self.restoring.filter(|&restoring| restoring > index);
    }

    /// The last entry whose effect is durable in the state machine or in a snapshot.
    pub(crate) const fn durably_applied(&self) -> LogIndex {
        self.durable
    }

    /// The effect of every entry up to `index` is durable.
    pub(crate) fn on_durably_applied(&mut self, index: LogIndex) {
        assert!(index <= self.applied, "only applied entries are durably applied");
        self.durable = self.durable.max(index);
    }
}

/// For explanations.
impl ApplyQueue {
    /// Whether entries are requested from the store.
    pub(crate) const fn is_fetching(&self) -> bool {
        self.pending_fetch.is_some()
    }

    /// Whether the store did not return the entries that were requested.
    pub(crate) const fn fetch_has_failed(&self) -> bool {
        self.fetch_failed
    }

    /// The number of confirmed reads that wait, and the first index that they wait for.
    pub(crate) fn waiting_reads(&self) -> Option<(usize, LogIndex)> {
        let &(first, _) = self.reads.front()?;
        Some((self.reads.iter().map(|(_, requests)| requests.len()).sum(), first))
    }
}

/// Snapshots of the leader.
impl ApplyQueue {
    /// The last entry of the snapshot to which the state machine is being restored.
    pub(crate) const fn restoring(&self) -> Option<LogIndex> {
        self.restoring
    }

    /// The log is reset to a durable snapshot. Entries that the store was to return are gone.
    pub(super) fn on_reset(&mut self, base: LogIndex) {
        self.pending_fetch = None;
        self.durable = self.durable.max(base);
    }

    /// The state machine is restored to a snapshot after the batches that are outstanding. Returns
    /// the requests for entries that the snapshot covers and that are not dispatched: their outputs
    /// are not known here.
    pub(super) fn on_restore(&mut self, index: LogIndex) -> Vec<RequestId> {
        let skipped = self.remove_proposed_between(self.dispatched, index);
        self.dispatched = index;
        self.outstanding.push_back((index, 0));
        self.restoring = Some(index);
        self.fetch_failed = false;
        self.failed = None;
        self.retry_delay = Duration::ZERO;
        skipped
    }

    /// The state machine failed at an entry before the restore that follows it: nothing is retried,
    /// and the entries up to the restore are not applied. Returns the requests for them.
    pub(super) fn on_apply_failed_before_restore(
        &mut self,
        index: LogIndex,
        restoring: LogIndex,
    ) -> Vec<RequestId> {
        self.remove_proposed_to(index);
        self.outstanding.retain(|&(last, _)| last >= restoring);
        self.outstanding_bytes = self.outstanding.iter().map(|&(_, bytes)| bytes).sum();
        self.remove_proposed_between(index, restoring)
    }
}

/// Entries at which the state machine fails.
impl ApplyQueue {
    /// The entry at which the state machine failed, while it is not applied.
    pub(crate) const fn failed(&self) -> Option<LogIndex> {
        self.failed
    }

    /// Whether `index` is dispatched and not applied.
    pub(crate) fn is_outstanding(&self, index: LogIndex) -> bool {
        index > self.applied && index <= self.dispatched
    }

    /// The state machine failed at an entry; every entry before it is applied. The host responds to
    /// the caller of the failed entry.
    pub(super) fn on_apply_failed(&mut self, index: LogIndex, now: Timestamp) {
        self.remove_proposed_to(index);
        self.outstanding.clear();
        self.outstanding_bytes = 0;
        self.dispatched = index.previous();
        self.failed = Some(index);
        self.retry_at = now.after(self.retry_delay);
        self.retry_delay = (self.retry_delay * 2).clamp(RETRY_DELAY_MIN, RETRY_DELAY_MAX);
    }

    /// When the entry at which the state machine failed is retried, if it is to be retried at all.
    pub(crate) fn retry_deadline(&self, config: &Config) -> Option<Timestamp> {
        match config.apply_failure {
            ApplyFailurePolicy::Retry => self.failed.map(|_| self.retry_at),
            ApplyFailurePolicy::Halt => None,
        }
    }

    /// Retries the entry at which the state machine failed, once its delay has passed.
    pub(crate) fn retry_failed(&mut self, now: Timestamp, effects: &mut Effects) {
        if now >= self.retry_at
            && let Some(index) = self.failed.take()
        {
            effects.event(Event::ApplyRetried { index });
        }
    }
}

/// Requests that wait for the state machine.
impl ApplyQueue {
    /// The weight of the entries whose proposals this node has accepted or forwarded, and that wait to
    /// be applied here.
    #[inline]
    pub(crate) const fn unapplied_bytes(&self) -> u64 {
        self.proposed_bytes
    }

    /// How long the caller of a command should wait that exceeds
    /// [`Limits::unapplied_bytes_max`](crate::Limits::unapplied_bytes_max).
    ///
    /// Commands are applied in order. At the same speed, a quarter of the budget is free after a
    /// quarter of the time that the first of them has waited. After an election timeout another node
    /// may lead, so that a longer pause has no use.
    pub(crate) fn time_until_commands_fit(&self, config: &Config, now: Timestamp) -> Duration {
        let waited =
            self.proposed.front().map_or(Duration::ZERO, |first| now.since(first.proposed_at));
        (waited / 4).max(RETRY_AFTER_MIN).min(config.election_timeout_min)
    }

    /// Registers the entry of a proposal, and the request that waits for it. Called in ascending order
    /// of index.
    #[inline]
    pub(crate) fn register_proposed(
        &mut self,
        entry: &Entry,
        request: Option<RequestId>,
        now: Timestamp,
    ) {
        let (LogId { term, index }, weight_bytes) = (entry.id, entry.weight_bytes());
        self.proposed.push_back(ProposedEntry {
            index,
            term,
            request,
            weight_bytes,
            proposed_at: now,
        });
        self.proposed_bytes += weight_bytes;
    }

    /// Registers a request for a committed entry of an earlier leadership. Returns false if the entry is dispatched
    /// already, or has a request.
    pub(super) fn register_committed(
        &mut self,
        LogId { term, index }: LogId,
        request: RequestId,
        now: Timestamp,
    ) -> bool {
        let Err(place) = self.proposed.binary_search_by_key(&index, |proposed| proposed.index)
        else {
            return false;
        };
        let proposed = ProposedEntry {
            index,
            term,
            request: Some(request),
            weight_bytes: 0,
            proposed_at: now,
        };
        if index > self.dispatched {
            self.proposed.insert(place, proposed);
        }
        index > self.dispatched
    }

    /// Removes the requests for entries after `index`, and returns them.
    pub(super) fn remove_proposed_after(&mut self, index: LogIndex) -> Vec<RequestId> {
        self.take_proposed_after(index).into_iter().map(|(_, request)| request).collect()
    }

    /// The same with the entry of each.
    pub(super) fn take_proposed_after(&mut self, index: LogIndex) -> Vec<(LogId, RequestId)> {
        let first = self.proposed.partition_point(|proposed| proposed.index <= index);
        let removed = self.proposed.split_off(first);
        self.proposed_bytes -= removed.iter().map(|proposed| proposed.weight_bytes).sum::<u64>();
        removed
            .into_iter()
            .filter_map(|proposed| {
                Some((LogId::new(proposed.term, proposed.index), proposed.request?))
            })
            .collect()
    }

    /// Removes the requests for the entries in `(after, last]`, and returns them.
    fn remove_proposed_between(&mut self, after: LogIndex, last: LogIndex) -> Vec<RequestId> {
        let first = self.proposed.partition_point(|proposed| proposed.index <= after);
        let end = self.proposed.partition_point(|proposed| proposed.index <= last).max(first);
        let removed: Vec<ProposedEntry> = self.proposed.drain(first..end).collect();
        self.proposed_bytes -= removed.iter().map(|proposed| proposed.weight_bytes).sum::<u64>();
        removed.into_iter().filter_map(|proposed| proposed.request).collect()
    }

    fn remove_proposed_to(&mut self, index: LogIndex) {
        while let Some(proposed) = self.proposed.front()
            && proposed.index <= index
        {
            self.proposed_bytes -= proposed.weight_bytes;
            self.proposed.pop_front();
        }
    }

    /// The request that waits for each of these entries; none at all if there is no request.
    fn requests_for(&self, entries: &[Entry]) -> Vec<Option<RequestId>> {
        let Some(first) = entries.first().map(Entry::index) else { return Vec::new() };
        if self.proposed.back().is_none_or(|last| last.index < first) {
            return Vec::new();
        }
        let at = self.proposed.partition_point(|proposed| proposed.index < first);
        let mut proposed = self.proposed.range(at..).peekable();
        let request_at =
            |entry: &Entry| proposed.next_if(|proposed| proposed.index == entry.index())?.request;
        entries.iter().map(request_at).collect()
    }

    /// Whether an entry at `index` can still be registered: it is not dispatched, and no later one is
    /// registered.
    pub(crate) fn can_register_at(&self, index: LogIndex) -> bool {
        index > self.dispatched && self.proposed.back().is_none_or(|last| last.index < index)
    }

    /// Registers confirmed reads that wait for the state machine to apply `index`. A round that
    /// began early may end after a lease has permitted reads at a later index: its reads wait for
    /// that one, too.
    pub(super) fn register_reads(&mut self, index: LogIndex, requests: Vec<RequestId>) {
        let last = self.reads.back().map_or(LogIndex::ZERO, |&(last, _)| last);
        self.reads.push_back((index.max(last), requests));
    }

    /// Responds to the reads whose index is applied.
    pub(super) fn complete_ready_reads(&mut self, effects: &mut Effects) {
        while let Some((read_index, requests)) = self.pop_ready_reads() {
            effects.respond_all(requests, Outcome::ReadReady { read_index });
        }
    }

    /// Removes the next reads whose index is applied, and returns that index and the requests.
    fn pop_ready_reads(&mut self) -> Option<(LogIndex, Vec<RequestId>)> {
        let (index, _) = self.reads.front()?;
        if *index > self.applied { None } else { self.reads.pop_front() }
    }

    /// Removes the reads that wait for an entry after `index`, and returns their requests.
    pub(super) fn remove_reads_after(&mut self, index: LogIndex) -> Vec<RequestId> {
        let first = self.reads.partition_point(|&(read_index, _)| read_index <= index);
        self.reads.split_off(first).into_iter().flat_map(|(_, requests)| requests).collect()
    }
}
