//! Reads the history for watches that are behind.

use raft_server_store::etcd_types::Error;
use raft_server_store::etcd_types::etcd::WatchResponse;
use raft_server_store::{History, HistoryBytes, KvReader};

use super::watches::Watches;
use crate::service::budgets::Share;
use crate::service::read_threads::ReadKind;
use crate::service::watchers::queue::Serial;

/// Bytes of events that one turn reads; fewer while the budget of the identity is used up.
const PART_BYTES_MAX: usize = 1 << 20;
const PART_BYTES_MIN: usize = 16 << 10;
/// A revision is read whole. One with more bytes of events needs a place in the budget of large revisions.
const SMALL_REVISION_BYTES_MAX: usize = 16 << 20;
/// The most bytes of events that one revision may have for one watch.
const REVISION_BYTES_MAX: usize = 512 << 20;

impl Watches {
    /// The next watch that reads the history, with its place if it has waited for one.
    pub(super) fn next_behind(&mut self) -> Option<(Serial, Option<Share>)> {
        let place = self.awaiting_place.front().and_then(|_| self.large_revisions.take(1));
        let turns = if place.is_some() { &mut self.awaiting_place } else { &mut self.behind };
        Some((turns.pop_front()?, place))
    }

    /// Reads one part of the history for a watch that is behind or joining.
    pub(super) async fn read_history(
        &mut self,
        serial: Serial,
        mut place: Option<Share>,
    ) -> Result<(), Error> {
        let Some(watch) = self.by_serial.get(&serial) else { return Ok(()) };
        let joined_at = watch.watcher.as_ref().map(|watcher| watcher.from.previous());
        let last = joined_at.unwrap_or_else(|| self.services.0.reader.revision());
        let (filter, from) = (watch.filter.clone(), watch.next);
        let part =
            if self.queue.of_identity.is_used_up() { PART_BYTES_MIN } else { PART_BYTES_MAX };
        let history = loop {
            let revision_max =
                if place.is_some() { REVISION_BYTES_MAX } else { SMALL_REVISION_BYTES_MAX };
            let (filter, bytes) = (filter.clone(), HistoryBytes { part, revision_max });
            let read = move |reader: &KvReader, waiting: &_| {
                reader.history(&filter, (from, last), bytes, waiting)
            };
            match self.services.read(ReadKind::History, read).await? {
                // All other watches of the stream wait for one that joins. It seldom meets a large revision.
                History::TooLarge(_) if place.is_none() && joined_at.is_some() => {
                    place = Some(self.large_revisions.overdraw(1));
                }
                History::TooLarge(_) if place.is_none() => {
                    self.awaiting_place.push_back(serial);
                    return Ok(());
                }
                history @ (History::Events { .. }
                | History::Compacted(_)
                | History::TooLarge(_)) => break history,
            }
        };
        self.check_rights();
        match history {
            History::Compacted(revision) => {
                let (header, compact_revision) = (self.services.header_at(0), revision.field());
                self.cancel(
                    serial,
                    WatchResponse { header, compact_revision, ..Default::default() },
                );
            }
            History::TooLarge(at) => {
                let cancel_reason = format!(
                    "the events of revision {at} are too large: watch fewer keys, or without prev_kv"
                );
                let header = self.services.header();
                self.cancel(serial, WatchResponse { header, cancel_reason, ..Default::default() });
            }
            History::Events { events, up_to } => {
                self.send(serial, up_to.max(from.previous()), events.into_iter());
                if let Some(response) = self.responses.back_mut().filter(|_| place.is_some()) {
                    response.place = place;
                }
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
