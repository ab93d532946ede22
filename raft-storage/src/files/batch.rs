//! Batches: what is written at once, with one checksum.

use std::io::IoSlice;

use bytes::Bytes;
use raft_core::ports::StoreError;
use raft_core::{BrokenMark, Entry, HardState, LogIndex};
use serde::{Deserialize, Serialize};

use super::segment::Segment;
use super::substitutes;
use super::window::{WINDOW_BYTES, Window};
use crate::change::BaseRecord;
use crate::frame::{self, CheckedFrame, Frame};
use crate::summary::LogSummary;

/// No log reaches it in thousands of years. A larger number is damage: the ones after it would overflow.
const SEQUENCE_MAX: u64 = u64::MAX / 2;
/// Mark, checksum, length, sequence number, length of the head.
const HEADER_BYTES: usize = 28;
/// A batch begins at a multiple of this.
const ALIGNMENT: usize = 8;
/// Frames that are found and read together. A read in the middle costs as much as all of them.
const RUN_BYTES: usize = 64 << 10;
/// A longer command is written from the memory of its entry.
const COPIED_BYTES_MAX: usize = 2 << 10;
/// A writer keeps at most this much memory between batches.
const BUFFER_BYTES_MAX: usize = 256 << 10;
/// The checksum covers the bytes of a batch from here on.
const CHECKED_FROM: usize = 12;

/// The random number that every batch of one log begins with. Clients do not know it, so no command
/// contains what looks like a batch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Mark(pub(super) u64);

/// What a batch contains besides entries.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) enum Head {
    /// The state of the log at the beginning of a segment.
    Beginning { summary: LogSummary, hard_state: HardState, broken: Option<BrokenMark> },
    /// A change. Absent parts stay as they are.
    Change {
        base: Option<BaseRecord>,
        truncate_from: Option<LogIndex>,
        hard_state: Option<HardState>,
        broken: Option<BrokenMark>,
        /// Whether an operator removes the broken mark.
        is_fixed: bool,
        /// The index of the first frame.
        first: LogIndex,
    },
    /// The segment is full, and the next one exists.
    End,
}

/// Frames of contiguous entries, which are read together.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct FrameRun {
    /// The index of the first entry.
    pub(super) first: LogIndex,
    /// Where the frames begin and end, in bytes from the beginning of the batch.
    pub(super) from: usize,
    pub(super) to: usize,
}

/// Encodes batches; keeps its buffers.
#[derive(Debug, Default)]
pub(super) struct BatchWriter {
    /// Whether the log is that of a host of many groups.
    pub(super) writes_substitutes: bool,
    bytes: Vec<u8>,
    runs: Vec<FrameRun>,
}

impl BatchWriter {
    pub(super) fn encode<'a>(
        &'a mut self,
        mark: Mark,
        sequence: u64,
        head: &Head,
        entries: impl Iterator<Item = &'a Entry> + Clone,
    ) -> Result<EncodedBatch<'a>, StoreError> {
        self.runs.clear();
        let mut bytes = std::mem::take(&mut self.bytes);
        bytes.clear();
        bytes.resize(HEADER_BYTES, 0);
        self.bytes = postcard::to_extend(head, bytes)
            .expect("a head always serializes into a growing buffer");
        if self.writes_substitutes {
            substitutes::push_table(&mut self.bytes, HEADER_BYTES, sequence, entries.clone());
        }
        let head_bytes = self.bytes.len() - HEADER_BYTES;
        let (mut commands, mut commands_bytes) = (Vec::new(), 0);
        for entry in entries {
            let from = self.bytes.len() + commands_bytes;
            let command = frame::push_without_command(&mut self.bytes, entry)?;
            if command.len() > COPIED_BYTES_MAX {
                commands.push((self.bytes.len(), command));
                commands_bytes += command.len();
            } else {
                self.bytes.extend_from_slice(command);
            }
            extend_runs(&mut self.runs, entry.index(), from, self.bytes.len() + commands_bytes);
        }
        let unpadded_bytes = self.bytes.len() + commands_bytes;
        let length = length_of(unpadded_bytes)?;
        self.bytes[..8].copy_from_slice(&mark.0.to_le_bytes());
        self.bytes[12..16].copy_from_slice(&length.to_le_bytes());
        self.bytes[16..24].copy_from_slice(&sequence.to_le_bytes());
        self.bytes[24..28].copy_from_slice(&length_of(head_bytes)?.to_le_bytes());
        let crc = parts(&self.bytes, &commands, CHECKED_FROM).fold(0, crc32c::crc32c_append);
        self.bytes[8..12].copy_from_slice(&crc.to_le_bytes());
        let len_bytes = unpadded_bytes.next_multiple_of(ALIGNMENT);
        self.bytes.resize(len_bytes - commands_bytes, 0);
        Ok(EncodedBatch {
            len_bytes: len_bytes as u64,
            runs: &self.runs,
            copied: &self.bytes,
            commands,
        })
    }

    /// Frees the memory that a large batch has needed.
    pub(super) fn release_large_buffer(&mut self) {
        if self.bytes.capacity() > BUFFER_BYTES_MAX {
            (self.bytes, self.runs) = Default::default();
        }
    }
}

/// A batch that is ready to be written.
#[derive(Debug)]
pub(super) struct EncodedBatch<'a> {
    /// A multiple of the alignment.
    pub(super) len_bytes: u64,
    pub(super) runs: &'a [FrameRun],
    /// All bytes but the long commands.
    copied: &'a [u8],
    /// The long commands, each with its place in `copied`.
    commands: Vec<(usize, &'a [u8])>,
}

impl EncodedBatch<'_> {
    pub(super) fn write(&self, segment: &Segment, at: u64) -> Result<(), StoreError> {
        if self.commands.is_empty() {
            return segment.write(self.copied, at);
        }
        segment.write_parts(&mut self.parts().map(IoSlice::new).collect::<Vec<_>>(), at)
    }

    /// Its bytes, in order.
    pub(super) fn parts(&self) -> impl Iterator<Item = &[u8]> {
        parts(self.copied, &self.commands, 0)
    }
}

/// The copied bytes from `from` on, with the commands in their places.
fn parts<'a>(
    copied: &'a [u8],
    commands: &[(usize, &'a [u8])],
    mut from: usize,
) -> impl Iterator<Item = &'a [u8]> {
    let end = &copied[commands.last().map_or(from, |&(at, _)| at)..];
    let up_to = move |&(at, command)| [&copied[std::mem::replace(&mut from, at)..at], command];
    commands.iter().flat_map(up_to).chain([end])
}

/// A batch in a segment, with a verified head. It may be too large for memory.
#[derive(Debug)]
pub(super) struct Batch {
    pub(super) sequence: u64,
    /// Where it begins in the segment.
    at: u64,
    unpadded_bytes: usize,
    frames_from: usize,
}

/// A frame of a damaged batch, with its substitute if the frame does not verify.
pub(super) type SalvagedFrame = (FrameRun, Option<Bytes>);

impl Batch {
    /// The batch at this byte of a segment; `None` if there is no intact one with at least this sequence number.
    pub(super) fn read(
        mark: Mark,
        window: &mut Window<'_>,
        at: u64,
        sequence_min: u64,
    ) -> Result<Option<Self>, StoreError> {
        let stated = Self::stated(mark, window.read(at, HEADER_BYTES)?, at).filter(|(batch, _)| {
            (sequence_min..=SEQUENCE_MAX).contains(&batch.sequence) && batch.fits(window)
        });
        let Some((batch, stated_crc)) = stated else { return Ok(None) };
        let mut crc = 0;
        for from in (0..batch.unpadded_bytes).step_by(WINDOW_BYTES) {
            let part =
                window.read(at + from as u64, WINDOW_BYTES.min(batch.unpadded_bytes - from))?;
            crc = crc32c::crc32c_append(crc, &part[CHECKED_FROM.saturating_sub(from)..]);
        }
        Ok((crc == stated_crc).then_some(batch))
    }

    /// The batch with this sequence number at this byte, if only frames of it are damaged and it has substitutes for them.
    pub(super) fn salvage(
        mark: Mark,
        window: &mut Window<'_>,
        at: u64,
        sequence: u64,
    ) -> Result<Option<(Self, Vec<SalvagedFrame>)>, StoreError> {
        let stated = Self::stated(mark, window.read(at, HEADER_BYTES)?, at);
        let Some((batch, _)) = stated.filter(|(it, _)| it.sequence == sequence && it.fits(window))
        else {
            return Ok(None);
        };
        let head = window.read(at, batch.frames_from)?[HEADER_BYTES..].to_vec();
        let head = substitutes::verified(sequence, &head).map(postcard::take_from_bytes);
        let Some(Ok((Head::Change { mut first, .. }, table))) = head else { return Ok(None) };
        let (mut frames, mut from) = (Vec::new(), batch.frames_from);
        for (bytes, substitute) in substitutes::rows(table) {
            if bytes > batch.unpadded_bytes - from {
                return Ok(None);
            }
            let frame = Frame::split_off(first, window.read(at + from as u64, bytes)?);
            let is_intact = frame.is_some_and(|it| it.len_bytes() == bytes && it.check().is_ok());
            let substitute = (!is_intact).then(|| Bytes::copy_from_slice(substitute));
            frames.push((FrameRun { first, from, to: from + bytes }, substitute));
            (first, from) = (first.next(), from + bytes);
        }
        let is_explained = frames.iter().any(|(_, substitute)| substitute.is_some());
        Ok((is_explained && from == batch.unpadded_bytes).then_some((batch, frames)))
    }

    const fn fits(&self, window: &Window<'_>) -> bool {
        self.frames_from <= self.unpadded_bytes
            && self.at + self.unpadded_bytes as u64 <= window.file_bytes()
    }

    /// The batch and the checksum that a header states.
    fn stated(mark: Mark, header: &[u8], at: u64) -> Option<(Self, u32)> {
        if header.len() < HEADER_BYTES || header[..8] != mark.0.to_le_bytes() {
            return None;
        }
        let number = |at: usize| Some(u32::from_le_bytes(header.get(at..at + 4)?.try_into().ok()?));
        let unpadded_bytes = usize::try_from(number(12)?).ok()?;
        let frames_from = HEADER_BYTES.checked_add(usize::try_from(number(24)?).ok()?)?;
        let sequence = u64::from_le_bytes(header[16..24].try_into().ok()?);
        Some((Self { sequence, at, unpadded_bytes, frames_from }, number(8)?))
    }

    /// The bytes up to the next batch.
    pub(super) const fn len_bytes(&self) -> usize {
        self.unpadded_bytes.next_multiple_of(ALIGNMENT)
    }

    pub(super) fn head(&self, window: &mut Window<'_>) -> Result<Head, StoreError> {
        let head = &window.read(self.at, self.frames_from)?[HEADER_BYTES..];
        postcard::from_bytes(head).map_err(|error| StoreError::Corrupt {
            what: format!("batch {} of the log", self.sequence),
            detail: format!("{error}; run the release that wrote it, or a later one"),
        })
    }

    /// Verifies and visits the frames, with one in memory at a time. Returns their runs and their last index.
    pub(super) fn frames(
        &self,
        window: &mut Window<'_>,
        first: LogIndex,
        mut visit: impl FnMut(&CheckedFrame<'_>) -> Result<(), StoreError>,
    ) -> Result<(Vec<FrameRun>, Option<LogIndex>), StoreError> {
        let (mut runs, mut last, mut from) = (Vec::new(), None, self.frames_from);
        while from < self.unpadded_bytes {
            let (index, at) = (last.map_or(first, LogIndex::next), self.at + from as u64);
            let stated = frame::stated_bytes(window.read(at, frame::HEADER_BYTES)?);
            let bytes = stated.filter(|&bytes| bytes <= self.unpadded_bytes - from).unwrap_or(0);
            let Some(frame) = Frame::split_off(index, window.read(at, bytes)?) else {
                return Err(frame::damaged(index, "its batch ends before it is complete"));
            };
            visit(&frame.check()?)?;
            extend_runs(&mut runs, index, from, from + bytes);
            (last, from) = (Some(index), from + bytes);
        }
        Ok((runs, last))
    }
}

/// Whether an intact batch after the one with this sequence number begins at `from` or later.
pub(super) fn holds_batch_after(
    mark: Mark,
    sequence: u64,
    window: &mut Window<'_>,
    from: u64,
) -> Result<bool, StoreError> {
    for part_at in (from..window.file_bytes()).step_by(WINDOW_BYTES) {
        let (words, _) = window.read(part_at, WINDOW_BYTES)?.as_chunks::<ALIGNMENT>();
        let marks = words.iter().enumerate().filter(|(_, word)| **word == mark.0.to_le_bytes());
        let places: Vec<_> =
            marks.map(|(number, _)| part_at + (number * ALIGNMENT) as u64).collect();
        for at in places {
            if Batch::read(mark, window, at, sequence + 1)?.is_some() {
                return Ok(true);
            }
        }
    }
    Ok(false)
}

/// Adds a frame to the runs of a batch.
fn extend_runs(runs: &mut Vec<FrameRun>, index: LogIndex, from: usize, to: usize) {
    match runs.last_mut() {
        Some(run) if run.to - run.from < RUN_BYTES => run.to = to,
        Some(_) | None => runs.push(FrameRun { first: index, from, to }),
    }
}

/// Sets the mark and the checksums of the batches of a segment, for tests of what they protect.
#[cfg(any(test, fuzzing))]
pub(super) fn seal(mark: Mark, mut bytes: &mut [u8]) {
    while let Some(header) = bytes.get(..HEADER_BYTES) {
        let number = |at: usize| {
            let number = header[at..at + 4].try_into().map_or(0, u32::from_le_bytes);
            usize::try_from(number).unwrap_or(usize::MAX)
        };
        let (length, frames_from) = (number(12), HEADER_BYTES.saturating_add(number(24)));
        let Some(batch) = bytes.get_mut(..length).filter(|_| frames_from <= length) else { return };
        if let Ok(Head::Change { first, .. }) =
            postcard::from_bytes(&batch[HEADER_BYTES..frames_from])
        {
            let (mut index, mut frames) = (first, &mut batch[frames_from..]);
            while let Some(length) = frame::seal(index, frames) {
                frames = &mut frames[length..];
                index = index.next();
            }
        }
        batch[..8].copy_from_slice(&mark.0.to_le_bytes());
        let crc = crc32c::crc32c(&batch[12..]);
        batch[8..12].copy_from_slice(&crc.to_le_bytes());
        bytes = bytes.get_mut(length.next_multiple_of(ALIGNMENT)..).unwrap_or_default();
    }
}

fn length_of(bytes: usize) -> Result<u32, StoreError> {
    u32::try_from(bytes)
        .map_err(|_| StoreError::Invalid(format!("{bytes} bytes are too many for one persist")))
}

#[cfg(test)]
mod tests {
    use raft_core::{LogId, Term};

    use super::*;

    const MARK: Mark = Mark(0x5a17_0000_1234);

    fn entries() -> Vec<Entry> {
        let id = |index| LogId::new(Term(3), LogIndex(index));
        (7..12).map(|index| Entry::command(id(index), vec![b'x'; 20_000].into())).collect()
    }

    fn written(sequence: u64) -> (Vec<u8>, Vec<FrameRun>) {
        let (mut writer, entries) = (BatchWriter::default(), entries());
        let batch = writer.encode(MARK, sequence, &Head::End, entries.iter()).expect("encodes");
        (batch.parts().flatten().copied().collect(), batch.runs.to_vec())
    }

    fn segment(bytes: &[u8]) -> Segment {
        let segment = Segment::create(tempfile::tempdir().unwrap().path(), 0).unwrap();
        segment.write(bytes, 0).unwrap();
        segment
    }

    fn read(mark: Mark, bytes: &[u8]) -> Option<Batch> {
        Batch::read(mark, &mut Window::new(&segment(bytes)).unwrap(), 0, 0).unwrap()
    }

    #[test]
    fn a_batch_is_read_back_with_its_frames_in_runs() {
        let (bytes, runs) = written(5);
        let mut sealed = bytes.clone();
        seal(MARK, &mut sealed);
        assert!(sealed == bytes, "the checksum of the parts is that of the whole");
        let (batch, segment) = (read(MARK, &bytes).expect("intact"), segment(&bytes));
        let window = &mut Window::new(&segment).unwrap();
        assert_eq!((batch.sequence, batch.len_bytes()), (5, bytes.len()));
        assert_eq!(batch.head(window).unwrap(), Head::End);
        let firsts: Vec<_> = runs.iter().map(|run| run.first.get()).collect();
        assert_eq!(firsts, [7, 11], "a run ends after 64 KiB");
        assert_eq!(
            batch.frames(window, LogIndex(7), |_| Ok(())).unwrap(),
            (runs, Some(LogIndex(11)))
        );
    }

    #[test]
    fn a_changed_byte_or_another_log_makes_a_batch_invalid() {
        let (bytes, _) = written(5);
        for at in (0..bytes.len() - ALIGNMENT).step_by(997).chain(0..HEADER_BYTES) {
            let mut damaged = bytes.clone();
            damaged[at] ^= 1;
            assert!(read(MARK, &damaged).is_none(), "byte {at}");
        }
        assert!(read(Mark(1), &bytes).is_none());
        assert!(read(MARK, &bytes[..bytes.len() - ALIGNMENT]).is_none());
    }

    #[test]
    fn only_later_batches_are_found_behind_damage() {
        let mut bytes = vec![0xff; 2 * WINDOW_BYTES - ALIGNMENT];
        bytes.extend(written(5).0);
        let segment = segment(&bytes);
        let window = &mut Window::new(&segment).unwrap();
        assert!(holds_batch_after(MARK, 4, window, 0).unwrap());
        assert!(!holds_batch_after(MARK, 5, window, 0).unwrap());
    }
}
