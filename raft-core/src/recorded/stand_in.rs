//! What a replay passes to a node in place of a command: bytes of the same length, which are equal if the commands were.
//!
//! A stand-in has the checksum of its command, then [`MARK`], then zeros, as far as its length permits.

use alloc::sync::Arc;
use alloc::vec;
use alloc::vec::Vec;
use core::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;

use super::malformed::Malformed;

const CHECKSUM_BYTES: usize = 4;
const MARK: &[u8] = b"recorded";
/// The memory of a stand-in besides its bytes.
const OVERHEAD_BYTES: usize = 64;

/// Whether these bytes stand in for a recorded command. False for a stand-in of less than 12 bytes.
#[must_use]
pub fn is_stand_in(command: &[u8]) -> bool {
    command.get(CHECKSUM_BYTES..).is_some_and(|rest| rest.starts_with(MARK))
}

/// The checksum of the command that these bytes stand in for. `None` if it is not recorded, as for the entries that were
/// committed before a checkpoint.
#[must_use]
pub fn checksum_in_stand_in(stand_in: &[u8]) -> Option<u32> {
    let mut word = [0; CHECKSUM_BYTES];
    word.iter_mut().zip(stand_in).for_each(|(to, &from)| *to = from);
    Some(u32::from_le_bytes(word)).filter(|&checksum| checksum != 0)
}

/// Makes stand-ins within a limit on the bytes of those that exist: a few bytes of a file can name any length.
#[derive(Debug)]
pub(crate) struct StandIns {
    bytes: Arc<AtomicUsize>,
    bytes_max: usize,
    /// Those without a checksum are parts of this one.
    longest_unknown: Bytes,
}

/// Counts for the limit until it is dropped.
struct Counted(Vec<u8>, Arc<AtomicUsize>);

impl StandIns {
    pub(crate) fn new(bytes_max: usize) -> Self {
        Self { bytes: Arc::default(), bytes_max, longest_unknown: Bytes::new() }
    }

    pub(super) fn with_checksum(&self, length: usize, checksum: u32) -> Result<Bytes, Malformed> {
        let weight = length.saturating_add(OVERHEAD_BYTES);
        if weight > self.bytes_max.saturating_sub(self.bytes.load(Ordering::Relaxed)) {
            return Err(Malformed);
        }
        self.bytes.fetch_add(weight, Ordering::Relaxed);
        let mut bytes = vec![0; length];
        let start = checksum.to_le_bytes().into_iter().chain(MARK.iter().copied());
        bytes.iter_mut().zip(start).for_each(|(to, from)| *to = from);
        Ok(Bytes::from_owner(Counted(bytes, Arc::clone(&self.bytes))))
    }

    pub(super) fn without_checksum(&mut self, length: usize) -> Result<Bytes, Malformed> {
        if length > self.longest_unknown.len() {
            self.longest_unknown = self.with_checksum(length, 0)?;
        }
        Ok(self.longest_unknown.slice(..length))
    }
}

impl AsRef<[u8]> for Counted {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        self.1.fetch_sub(self.0.len() + OVERHEAD_BYTES, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stand_ins_count_for_the_limit_until_they_are_dropped() {
        let stand_ins = StandIns::new(1000);
        let first = stand_ins.with_checksum(600, 7).unwrap();
        assert_eq!((first.len(), checksum_in_stand_in(&first)), (600, Some(7)));
        assert!(is_stand_in(&first));
        assert!(stand_ins.with_checksum(600, 8).is_err());
        drop(first);
        assert!(stand_ins.with_checksum(600, 8).is_ok());
    }
}
