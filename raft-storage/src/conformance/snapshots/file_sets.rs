//! Rules about snapshots that are [sets of files](crate::file_set). A store that takes any bytes follows them.
#![allow(clippy::cast_possible_truncation, reason = "the samples are a few megabytes at most")]

use raft_core::ports::SnapshotStore;

use super::SnapshotStoreFactory;
use super::samples::{Sample, assert_holds, open, read_rest, sample, write_parts};
use crate::file_set::listing::Listing;

/// Empty files, and files that end at, before and after the end of a buffer.
const FILE_SIZES: [u64; 7] = [0, 1, 65_536, 0, 1_300_000, 70_000, 0];

/// A set of files is received in parts of any length and across restarts, and is read from any offset, also after
/// its removal.
pub fn set_of_files_is_stored_as_its_bytes<F: SnapshotStoreFactory>(factory: &mut F) {
    let sent = file_set(0);
    for (stop, part) in [(50, 7), (100_000, 4_096), (1_400_000, 1 << 20)] {
        let store = factory.open();
        let mut writer = store.receive(&sent.metadata).expect("begins or continues");
        write_parts(&mut *writer, &sent.data[..stop], part);
    }
    let store = factory.open();
    let mut writer = store.receive(&sent.metadata).expect("continues");
    assert!(writer.offset() > 0, "the reception begins anew");
    write_parts(&mut *writer, &sent.data, 30_000);
    assert_eq!(writer.finish().expect("publishes"), sent.metadata);
    drop(store);
    let store = factory.open();
    assert_holds(&store, &[&sent]);
    let mut reader = open(&store, &sent);
    store.remove(sent.metadata.last).expect("removes");
    for offset in [1_400_000, 0, 30, 65_600, sent.data.len()] {
        reader.seek(offset as u64).expect("seeks");
        assert!(read_rest(&mut *reader, 50_000) == sent.data[offset..], "from {offset}");
    }
}

/// A state machine chooses its bytes freely: they may begin like a set of files and be none.
pub fn bytes_that_only_begin_like_a_set_of_files_are_stored<F: SnapshotStoreFactory>(
    factory: &mut F,
) {
    let store = factory.open();
    let whole = file_set(0);
    let cut = |length| with_data(whole.data[..length].to_vec());
    for sent in [cut(5), cut(40), cut(whole.data.len() - 1), file_set(1)] {
        let mut writer = store.receive(&sent.metadata).expect("begins");
        write_parts(&mut *writer, &sent.data, 30_000);
        assert_eq!(writer.finish().expect("publishes"), sent.metadata);
        assert_holds(&store, &[&sent]);
    }
}

/// A set of files, and so many further bytes.
fn file_set(further_bytes: usize) -> Sample {
    let files = FILE_SIZES.iter().enumerate().map(|(name, &size)| (name.to_string(), size, true));
    let listing = Listing::new(b"label", files.collect()).expect("it is valid");
    let contents = sample(2, 7, FILE_SIZES.iter().sum::<u64>() as usize + further_bytes);
    with_data([listing.bytes(), &contents.data].concat())
}

fn with_data(data: Vec<u8>) -> Sample {
    let mut metadata = sample(2, 7, 0).metadata;
    (metadata.size_bytes, metadata.checksum) = (data.len() as u64, crc32c::crc32c(&data));
    Sample { metadata, data }
}
