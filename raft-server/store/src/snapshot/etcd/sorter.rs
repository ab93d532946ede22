//! Sorts more records than fit into memory.
//!
//! Records are sorted in runs, which follow each other in one file, and the runs are merged. A record in the file is
//! the lengths of key and value, and then both.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::ops::Range;

use super::error::EtcdSnapshotError;
use super::scratch::ScratchFile;

/// The memory for the records of one run.
const RUN_BYTES: usize = if cfg!(test) { 16 << 10 } else { 32 << 20 };
/// The memory for each run while they are merged, besides its next key.
const READ_BYTES: usize = RUN_BYTES / 1024;
/// The allowance for each record in memory.
const RECORD_BYTES: usize = 96;

/// A key and its value.
pub(super) type Record = (Vec<u8>, Vec<u8>);

/// Collects records in any order.
pub(super) struct Sorter {
    file: ScratchFile,
    runs: Vec<Range<u64>>,
    records: Vec<Record>,
    bytes: usize,
}

impl Sorter {
    pub(super) const fn new(file: ScratchFile) -> Self {
        Self { file, runs: Vec::new(), records: Vec::new(), bytes: 0 }
    }

    pub(super) fn push(&mut self, key: Vec<u8>, value: Vec<u8>) -> Result<(), EtcdSnapshotError> {
        self.bytes += key.capacity() + value.capacity() + RECORD_BYTES;
        self.records.push((key, value));
        if self.bytes >= RUN_BYTES { self.end_run() } else { Ok(()) }
    }

    pub(super) fn finish(mut self) -> Result<Sorted, EtcdSnapshotError> {
        self.end_run()?;
        self.file.flush()?;
        let run = |bytes: Range<u64>| Run { bytes, ..Run::default() };
        let runs = self.runs.into_iter().map(run).collect();
        let mut sorted = Sorted { file: self.file, runs, heads: BinaryHeap::new() };
        sorted.rewind()?;
        Ok(sorted)
    }

    fn end_run(&mut self) -> Result<(), EtcdSnapshotError> {
        let start = self.file.length();
        self.records.sort_unstable_by(|a, b| a.0.cmp(&b.0));
        for (key, value) in self.records.drain(..) {
            for part in [&key.len().to_ne_bytes()[..], &value.len().to_ne_bytes(), &key, &value] {
                self.file.append(part)?;
            }
        }
        self.runs.push(start..self.file.length());
        self.bytes = 0;
        Ok(())
    }
}

/// Returns records in the order of their keys.
pub(super) struct Sorted {
    file: ScratchFile,
    runs: Vec<Run>,
    /// The next key of each run that has one, the number of the run, and the length of the value.
    heads: BinaryHeap<Reverse<(Vec<u8>, usize, usize)>>,
}

impl Sorted {
    /// The size of all records.
    pub(super) const fn size_bytes(&self) -> u64 {
        self.file.length()
    }

    /// Continues with the first record.
    pub(super) fn rewind(&mut self) -> Result<(), EtcdSnapshotError> {
        self.heads.clear();
        for run in &mut self.runs {
            *run = Run { bytes: run.bytes.clone(), offset: run.bytes.start, ..Run::default() };
        }
        (0..self.runs.len()).try_for_each(|number| self.read_head(number))
    }

    /// The key of the next record.
    pub(super) fn peek(&self) -> Option<&[u8]> {
        self.heads.peek().map(|Reverse((key, ..))| &key[..])
    }

    pub(super) fn next(&mut self) -> Result<Option<Record>, EtcdSnapshotError> {
        let Some(Reverse((key, number, length))) = self.heads.pop() else { return Ok(None) };
        let mut value = vec![0; length];
        self.runs[number].read(&self.file, &mut value)?;
        self.read_head(number)?;
        Ok(Some((key, value)))
    }

    fn read_head(&mut self, number: usize) -> Result<(), EtcdSnapshotError> {
        let run = &mut self.runs[number];
        if run.offset < run.bytes.end {
            let mut lengths = [[0; size_of::<usize>()]; 2];
            run.read(&self.file, lengths.as_flattened_mut())?;
            let [key_length, value_length] = lengths.map(usize::from_ne_bytes);
            let mut key = vec![0; key_length];
            run.read(&self.file, &mut key)?;
            self.heads.push(Reverse((key, number, value_length)));
        }
        Ok(())
    }
}

/// A part of the file, read from its beginning to its end.
#[derive(Default)]
struct Run {
    bytes: Range<u64>,
    /// The next byte to return. It is at `taken` in the buffer.
    offset: u64,
    buffer: Vec<u8>,
    taken: usize,
}

impl Run {
    fn read(&mut self, file: &ScratchFile, bytes: &mut [u8]) -> Result<(), EtcdSnapshotError> {
        if let Some(buffered) = self.buffer.get(self.taken..self.taken + bytes.len()) {
            bytes.copy_from_slice(buffered);
            self.taken += bytes.len();
            self.offset += bytes.len() as u64;
            return Ok(());
        }
        file.read_at(bytes, self.offset)?;
        self.offset += bytes.len() as u64;
        let left = usize::try_from(self.bytes.end.saturating_sub(self.offset));
        self.buffer.resize(left.unwrap_or(usize::MAX).min(READ_BYTES), 0);
        self.taken = 0;
        file.read_at(&mut self.buffer, self.offset)
    }
}
