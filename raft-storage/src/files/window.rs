//! Reading a segment from front to back with little memory.

use raft_core::ports::StoreError;

use super::segment::Segment;

/// What is read at a time, unless the caller needs more at once.
pub(super) const WINDOW_BYTES: usize = 256 << 10;

/// The part of a segment that was read last.
#[derive(Debug)]
pub(super) struct Window<'a> {
    segment: &'a Segment,
    file_bytes: u64,
    /// Where `bytes` begin in the file.
    from: u64,
    bytes: Vec<u8>,
}

impl<'a> Window<'a> {
    pub(super) fn new(segment: &'a Segment) -> Result<Self, StoreError> {
        Ok(Self { segment, file_bytes: segment.len_bytes()?, from: 0, bytes: Vec::new() })
    }

    pub(super) const fn file_bytes(&self) -> u64 {
        self.file_bytes
    }

    /// So many bytes from `at` on, or fewer at the end of the file.
    pub(super) fn read(&mut self, at: u64, count: usize) -> Result<&[u8], StoreError> {
        let [from, to, ahead] =
            [0, count, WINDOW_BYTES].map(|bytes| (at + bytes as u64).min(self.file_bytes));
        if from < self.from || to > self.from + self.bytes.len() as u64 {
            self.bytes = Vec::new();
            (self.from, self.bytes) = (from, self.segment.read(from, to.max(ahead))?);
        }
        let place = |at| usize::try_from(at - self.from).expect("it is within the buffer");
        Ok(&self.bytes[place(from)..place(to)])
    }
}
