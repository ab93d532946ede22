//! The number of the last write that a log has synced, in a file beside it.
//!
//! A disk that loses the end of a log after its sync leaves the same as a crash that interrupts the last
//! write. This file shows the difference. It is written after each sync, and not synced itself: the system
//! does that later, so that a write to the log is not delayed. After a failure of the machine the number may
//! be that of an earlier write. It is never too high.

use std::fs::{File, OpenOptions};
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use raft_core::ports::StoreError;

use crate::data_directory::{DirectoryError, shown};

const FILE: &str = "SYNCED";
/// The number and its CRC-32C, both little-endian. One sector, so that a crash leaves one of the numbers.
const BYTES: usize = 12;

/// The open file of a log.
#[derive(Debug)]
pub(crate) struct LastSync {
    file: File,
    path: PathBuf,
    /// The number that an earlier process has recorded.
    recorded: Option<u64>,
}

impl LastSync {
    /// Opens the file in the directory of a log. What it contains does not count if the log `is_new`, or if
    /// it does not verify: another copy of the number does not exist.
    pub(crate) fn open(directory: &Path, is_new: bool) -> Result<Self, DirectoryError> {
        let path = directory.join(FILE);
        let open = || {
            let mut options = OpenOptions::new();
            let mut file =
                options.read(true).write(true).create(true).truncate(is_new).open(&path)?;
            let mut bytes = Vec::new();
            Read::take(&mut file, BYTES as u64).read_to_end(&mut bytes)?;
            io::Result::Ok((file, bytes))
        };
        match open() {
            Ok((file, bytes)) => {
                let recorded = decode(&bytes);
                if recorded.is_none() && !bytes.is_empty() {
                    tracing::warn!(path = %shown(&path).display(), "ignoring a damaged number");
                }
                Ok(Self { file, path, recorded })
            }
            Err(source) => Err(DirectoryError::Io { action: "open", path: shown(&path), source }),
        }
    }

    /// Records that the write with this number is synced, and all before it.
    pub(crate) fn record(&self, number: u64) -> Result<(), StoreError> {
        write_at_beginning(&self.file, &encode(number)).map_err(|source| StoreError::Io {
            operation: format!("writing {}", shown(&self.path).display()),
            source: Box::new(source),
        })
    }

    /// Compares the log with what an earlier process has recorded. `found` is the number of its last write.
    ///
    /// # Errors
    /// What is wrong, if the log has lost a write.
    pub(crate) fn check(&self, found: u64) -> Result<(), String> {
        match self.recorded {
            Some(recorded) if recorded > found => Err(format!(
                "it ends with write {found}, but {} states that write {recorded} was synced",
                shown(&self.path).display()
            )),
            Some(_) | None => Ok(()),
        }
    }
}

#[cfg(unix)]
fn write_at_beginning(file: &File, bytes: &[u8]) -> io::Result<()> {
    std::os::unix::fs::FileExt::write_all_at(file, bytes, 0)
}

#[cfg(not(unix))]
fn write_at_beginning(mut file: &File, bytes: &[u8]) -> io::Result<()> {
    use std::io::{Seek, Write};
    file.rewind()?;
    file.write_all(bytes)
}

fn encode(number: u64) -> [u8; BYTES] {
    let mut bytes = [0; BYTES];
    let (first, second) = bytes.split_at_mut(size_of::<u64>());
    first.copy_from_slice(&number.to_le_bytes());
    second.copy_from_slice(&crc32c::crc32c(first).to_le_bytes());
    bytes
}

fn decode(bytes: &[u8]) -> Option<u64> {
    let number = u64::from_le_bytes(*bytes.first_chunk()?);
    (bytes == encode(number)).then_some(number)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_log_that_ends_before_the_recorded_write_is_refused() {
        let directory = tempfile::tempdir().unwrap();
        let open = |is_new| LastSync::open(directory.path(), is_new).unwrap();
        let file = open(false);
        assert_eq!(file.check(0), Ok(()), "nothing is recorded");
        file.record(70_000).unwrap();
        file.record(7).unwrap();
        let file = open(false);
        assert_eq!((file.check(7), file.check(8)), (Ok(()), Ok(())));
        assert!(file.check(6).is_err());
        assert_eq!(open(true).check(6), Ok(()), "another log");
    }

    #[test]
    fn a_damaged_number_is_ignored() {
        for bit in 0..BYTES * 8 {
            let mut bytes = encode(70_000);
            bytes[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(decode(&bytes), None, "bit {bit}");
        }
        assert_eq!((decode(&encode(70_000)), decode(&[])), (Some(70_000), None));
    }
}
