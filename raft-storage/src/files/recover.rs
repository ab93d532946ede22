//! Reading the log once, when it is opened.

use std::sync::Arc;

use raft_core::ports::StoreError;
use raft_core::{Entry, LogId, LogIndex, Recovered, TermRuns};

use super::batch::{Batch, Head, SalvagedFrame, holds_batch_after};
use super::index::Index;
use super::log::Log;
use super::options::FileLogOptions;
use super::segment::Segment;
use super::shared::Shared;
use super::window::{WINDOW_BYTES, Window};
use crate::change::{BaseRecord, update_memberships};
use crate::data_directory::shown;
use crate::outline::LogOutline;
use crate::recovery::{self, contradiction, gap};
use crate::shared_log::TERM;

/// Reads all batches, and returns the log and its contents.
pub(super) fn recover(
    shared: &Shared,
    options: FileLogOptions,
) -> Result<(Log, Recovered), StoreError> {
    let mut log = Log { options, ..Log::default() };
    log.writer.writes_substitutes = shared.is_of_host;
    let mut started = Vec::new();
    for segment in Segment::open_all(&shared.segments)? {
        log.next_number = log.next_number.max(segment.number() + 1);
        match Batch::read(shared.mark, &mut Window::new(&segment)?, 0, 0)? {
            Some(batch) => started.push((batch.sequence, segment)),
            None => log.unused.push_back(segment),
        }
    }
    started.sort_unstable_by_key(|(sequence, _)| *sequence);
    let mut replay: Option<Replay> = None;
    // Each segment begins with the whole state of the log. So damage before it counts only if the log has
    // entries there: a crash can leave an unused segment that is partly overwritten.
    let mut damage = None;
    for (sequence, segment) in started {
        let segment = Arc::new(segment);
        if let Some(earlier) = replay.take_if(|earlier| earlier.sequence != sequence) {
            damage = Some(lost_segment(earlier.sequence));
        }
        let mut next = replay.take().unwrap_or_else(|| Replay::beginning_at(sequence));
        match next.read(shared, &segment) {
            Ok(()) => replay = Some(next),
            Err(error @ StoreError::Io { .. }) => return Err(error),
            Err(error) => damage = Some(error),
        }
        log.segments.push_back(segment);
    }
    let Some(replay) = replay else { return Err(damage.unwrap_or_else(|| lost_segment(1))) };
    if replay.is_ended {
        return Err(lost_segment(replay.sequence));
    }
    let Replay { sequence, last_batch_at, offset, index, recovered, .. } = replay;
    if index.first() > recovered.base.index.next() {
        let gap = || gap(recovered.base.index.next(), index.first());
        return Err(damage.unwrap_or_else(gap));
    }
    recovery::check(&recovered)?;
    shared.last_sync.check(sequence - 1).map_err(contradiction)?;
    // The last batch may be in memory only: its process may have ended before the sync, or the sync may have
    // failed. After that the system takes it for written, and a sync alone would not write it.
    if let Some(segment) = log.segments.back() {
        log.file_bytes = segment.len_bytes()?;
        // A file that grows may end within the padding of the batch.
        let end = offset.min(log.file_bytes);
        for at in (last_batch_at..end).step_by(WINDOW_BYTES) {
            segment.write(&segment.read(at, end.min(at + WINDOW_BYTES as u64))?, at)?;
        }
        segment.sync()?;
        // A power failure may have left an earlier number, and no write may follow for long. A full disk may refuse this one.
        let _ = shared.last_sync.record(sequence - 1);
    }
    log.outline = LogOutline { terms: recovered.terms.clone(), hard_state: recovered.hard_state };
    log.memberships = recovered.memberships.clone();
    log.broken = recovered.broken.clone();
    (log.sequence, log.offset) = (sequence, offset);
    *shared.index() = index;
    let (directory, base, last) =
        (shared.directory.name().display(), recovered.base, recovered.terms.last());
    tracing::info!(%directory, %base, %last, "log recovered");
    Ok((log, recovered))
}

/// The state after the batches that were read.
struct Replay {
    /// The sequence number of the next batch.
    sequence: u64,
    /// That of the first batch.
    first_sequence: u64,
    /// Where the last batch begins in its segment, in bytes.
    last_batch_at: u64,
    /// Where the next batch begins in its segment, in bytes.
    offset: u64,
    /// Whether the last batch states that another segment follows.
    is_ended: bool,
    index: Index,
    recovered: Recovered,
}

impl Replay {
    fn beginning_at(sequence: u64) -> Self {
        let (index, recovered) = (Index::default(), Recovered::default());
        let (last_batch_at, offset, is_ended) = (0, 0, false);
        Self {
            sequence,
            first_sequence: sequence,
            last_batch_at,
            offset,
            is_ended,
            index,
            recovered,
        }
    }

    /// Reads the batches of the next segment.
    fn read(&mut self, shared: &Shared, segment: &Arc<Segment>) -> Result<(), StoreError> {
        let window = &mut Window::new(segment)?;
        (self.offset, self.is_ended) = (0, false);
        while let Some((batch, salvaged)) = self.next_batch(shared, window)? {
            match batch.head(window)? {
                Head::Beginning { summary, hard_state, broken } => {
                    let falls = || contradiction("the terms of its summary fall".to_owned());
                    let terms = summary.terms().ok_or_else(falls)?;
                    let (base, memberships) = (terms.base(), summary.memberships);
                    if self.sequence == self.first_sequence {
                        self.index = Index::without_places(base.index, terms.last().index);
                    } else if terms.last() == self.recovered.terms.last() {
                        // The only change since the batch before it can be a compaction.
                        self.index.set_base(base.index);
                    } else {
                        let detail = format!("batch {} has another last entry", batch.sequence);
                        return Err(contradiction(detail));
                    }
                    self.recovered = Recovered { hard_state, base, terms, memberships, broken };
                }
                Head::Change { base, truncate_from, hard_state, broken, is_fixed, first } => {
                    self.recovered.hard_state = hard_state.unwrap_or(self.recovered.hard_state);
                    let kept = self.recovered.broken.take().filter(|_| !is_fixed);
                    self.recovered.broken = broken.or(kept);
                    self.remove_entries(base.as_ref(), truncate_from);
                    if salvaged.is_empty() {
                        self.add_entries(segment, window, &batch, first)?;
                    } else {
                        self.add_salvaged(segment, salvaged)?;
                    }
                    if let Some(record) = base {
                        self.index.set_base(record.base.index);
                    }
                }
                Head::End => {
                    self.is_ended = true;
                    return Ok(());
                }
            }
            self.sequence += 1;
            self.last_batch_at = self.offset;
            self.offset += batch.len_bytes() as u64;
        }
        if holds_batch_after(shared.mark, self.sequence, window, self.offset)? {
            let detail = format!(
                "batch {} in {} does not verify, and later ones follow it",
                self.sequence,
                shown(segment.path()).display()
            );
            return Err(contradiction(detail));
        }
        Ok(())
    }

    /// The next batch, with its frames if it is damaged.
    fn next_batch(
        &self,
        shared: &Shared,
        window: &mut Window<'_>,
    ) -> Result<Option<(Batch, Vec<SalvagedFrame>)>, StoreError> {
        let (mark, at, sequence) = (shared.mark, self.offset, self.sequence);
        if let Some(batch) = Batch::read(mark, window, at, sequence)? {
            return Ok((batch.sequence == sequence).then_some((batch, Vec::new())));
        }
        if !shared.is_of_host {
            return Ok(None);
        }
        let Some(salvaged) = Batch::salvage(mark, window, at, sequence)? else { return Ok(None) };
        // A write that a crash has interrupted was never acknowledged, and costs no group its log.
        let was_synced = shared.last_sync.check(sequence.saturating_sub(1)).is_err()
            || holds_batch_after(mark, sequence, window, at)?;
        Ok(was_synced.then_some(salvaged))
    }

    fn add_salvaged(
        &mut self,
        segment: &Arc<Segment>,
        frames: Vec<SalvagedFrame>,
    ) -> Result<(), StoreError> {
        let shown = shown(segment.path());
        let (path, batch) = (shown.display(), self.sequence);
        tracing::warn!(%path, batch, "records of the shared log are damaged: check the disk");
        for (run, substitute) in frames {
            let id = LogId::new(TERM, run.first);
            let pushed = self.recovered.terms.push(id);
            pushed.map_err(|id| contradiction(format!("entry {id} does not continue the log")))?;
            self.index.append(segment, self.offset, &[run], id.index);
            if let Some(substitute) = substitute {
                self.index.replace_last(Entry::command(id, substitute));
            }
        }
        Ok(())
    }

    fn remove_entries(&mut self, new_base: Option<&BaseRecord>, truncate_from: Option<LogIndex>) {
        let recovered = &mut self.recovered;
        if let Some(from) = truncate_from {
            recovered.terms.truncate_from(from.max(recovered.base.index.next()));
            self.index.truncate(from);
        }
        if let Some(record) = new_base {
            recovered.base = record.base;
            if recovered.terms.contains(record.base) {
                recovered.terms.compact(record.base.index);
            } else {
                recovered.terms = TermRuns::starting_after(record.base);
            }
        }
        update_memberships(&mut recovered.memberships, truncate_from, new_base, [].into_iter());
    }

    fn add_entries(
        &mut self,
        segment: &Arc<Segment>,
        window: &mut Window<'_>,
        batch: &Batch,
        first: LogIndex,
    ) -> Result<(), StoreError> {
        let (runs, last) = batch.frames(window, first, |frame| {
            // A reset keeps the entry at its base among those that are written with it.
            if frame.id.index <= self.recovered.base.index {
                return Ok(());
            }
            recovery::add_entry(frame, &mut self.recovered)
        })?;
        if let Some(last) = last {
            self.index.append(segment, self.offset, &runs, last);
        }
        Ok(())
    }
}

fn lost_segment(sequence: u64) -> StoreError {
    contradiction(format!("the segment that begins with batch {sequence} is missing"))
}
