//! Reads the history for watches that are behind.

use std::sync::Arc;

use raft_server_port::budgets::{Budget, Share};
use raft_server_store::etcd_types::Error;
use raft_server_store::etcd_types::etcd::WatchResponse;
use raft_server_store::{History, HistoryBytes, KvReader, MemoryBounds, ReadError};

use super::queue::Serial;
use super::response::memory_of;
use super::set::WatchSet;
use crate::service::read_threads::ReadKind;

/// Bytes of events that one turn reads; fewer while the budget of the identity is used up.
const PART_BYTES_MAX: usize = 1 << 20;
const PART_BYTES_MIN: usize = 16 << 10;
/// A revision is read whole. One with more bytes of events needs a place in the budget of large revisions, and so
/// does one above the smaller part while the budget of the identity is used up.
const SMALL_REVISION_BYTES_MAX: usize = 16 << 20;
/// The most bytes of events that one revision may have for one watch, unless the memory budget permits fewer.
const REVISION_BYTES_MAX: usize = 512 << 20;

impl WatchSet {
    /// The next watch that reads the history, with its place if it has waited for one.
    pub(super) fn next_behind(&mut self) -> Option<(Serial, Option<Share>)> {
        if !self.queue.of_identity.is_used_up() {
            let only_lacked_room = self.awaiting_place.iter().filter(|(_, is_large)| !is_large);
            self.behind.extend(only_lacked_room.map(|(serial, _)| serial));
            self.awaiting_place.retain(|(_, is_large)| *is_large);
        }
        let place = self.awaiting_place.front().and_then(|_| self.large_revisions.take(1));
        let serial = match place {
            Some(_) => self.awaiting_place.pop_front()?.0,
            None => self.behind.pop_front()?,
        };
        Some((serial, place))
    }

    /// Reads one part of the history for a watch that is behind or joining.
    pub(super) async fn read_history(
        &mut self,
        serial: Serial,
        mut place: Option<Share>,
    ) -> Result<(), Error> {
        let Some(watch) = self.by_serial.get(&serial) else { return Ok(()) };
        let joined_at = watch.watcher.as_ref().map(|watcher| watcher.from.previous());
        let last = joined_at.unwrap_or_else(|| self.service.replica.reader.revision());
        let (filter, from) = (watch.filter.clone(), watch.next);
        let (history, share) = loop {
            let (filter, budget) = (filter.clone(), Arc::clone(&self.queue.of_identity));
            let has_place = place.is_some();
            // The budget is read and charged on the thread: many streams wait for it together.
            let read = move |reader: &KvReader, waiting: &_| {
                let limits = limits(&budget, has_place, reader.memory_bounds());
                let history = reader.history(&filter, (from, last), limits, waiting)?;
                let share = share_of(&history, &budget).filter(|_| !has_place);
                Ok::<_, ReadError>((
                    history,
                    share,
                    limits.revision_max >= SMALL_REVISION_BYTES_MAX,
                ))
            };
            let (history, share, had_room) =
                self.service.replica.read(ReadKind::History, read).await?;
            match history {
                // All other watches of the stream wait for one that joins. It seldom meets a large revision.
                History::TooLarge(_) if place.is_none() && joined_at.is_some() => {
                    place = Some(self.large_revisions.overdraw(1));
                }
                History::TooLarge(_) if place.is_none() => {
                    self.awaiting_place.push_back((serial, had_room));
                    return Ok(());
                }
                History::Events { .. } | History::Compacted(_) | History::TooLarge(_) => {
                    break (history, share);
                }
            }
        };
        self.check_rights();
        match history {
            History::Compacted(revision) => {
                let (header, compact_revision) =
                    (self.service.replica.header_at(0), revision.field());
                self.cancel(
                    serial,
                    WatchResponse { header, compact_revision, ..Default::default() },
                );
            }
            History::TooLarge(at) => {
                let cancel_reason = format!(
                    "the events of revision {at} are too large: watch fewer keys, or without prev_kv"
                );
                let header = self.service.replica.header();
                self.cancel(serial, WatchResponse { header, cancel_reason, ..Default::default() });
            }
            History::Events { events, up_to } => {
                self.send(serial, up_to.max(from.previous()), events.into_iter());
                self.keep_until_sent(place.into_iter().chain(share));
                match (up_to >= last, joined_at) {
                    (true, None) => self.join(serial),
                    (true, Some(_)) => drop(self.joining.remove(&serial)),
                    (false, None) => self.behind.push_back(serial),
                    (false, Some(_)) => {}
                }
            }
        }
        Ok(())
    }
}

fn limits(budget: &Budget, has_place: bool, bounds: MemoryBounds) -> HistoryBytes {
    // On their way to the client, events take up to three times their size: all that the budget leaves.
    let large = usize::try_from(bounds.work_bytes_max / 3 * 2).unwrap_or(usize::MAX);
    let large = large.clamp(SMALL_REVISION_BYTES_MAX, REVISION_BYTES_MAX);
    let (part, small) = if budget.is_used_up() {
        (PART_BYTES_MIN, PART_BYTES_MIN)
    } else {
        (PART_BYTES_MAX, SMALL_REVISION_BYTES_MAX)
    };
    HistoryBytes { part, revision_max: if has_place { large } else { small } }
}

fn share_of(history: &History, budget: &Arc<Budget>) -> Option<Share> {
    let History::Events { events, .. } = history else { return None };
    let bytes = events.iter().map(memory_of).sum();
    (bytes > PART_BYTES_MIN).then(|| budget.overdraw(bytes))
}
