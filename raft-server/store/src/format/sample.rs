//! Samples of the superseded versions. They tell where a sweep would free how much, without a read of the versions.
//!
//! | key in `default` | value |
//! | --- | --- |
//! | `superseded:`, user key, the revision that superseded the version | the bytes and the deleted keys that the sample stands for |
//!
//! A version is sampled with a probability that is proportional to its size. Samples are no part of the replicated
//! state, and releases that do not know them ignore them. A wrong one costs time, and never a version: the
//! [totals](super::total) reveal what samples miss.

use raft_server_protocol::commands::Revision;
use rocksdb::WriteBatch;

/// The lowest key of the samples, and the lowest one above them.
pub(crate) const SAMPLES: [&[u8]; 2] = [b"superseded:", b"superseded;"];

/// There is one sample for 2 to the power of this many bytes, on average: 32 KiB.
const SAMPLE_BITS: u32 = 15;
/// What a version takes in a table file besides its key and value, approximately.
const OVERHEAD_BYTES: usize = 40;
/// The size of a block of a table file, and of its indexes.
const BLOCK_BYTES: u64 = 4 << 10;
/// An odd number whose bits have no pattern: 2 to the power of 64, divided by the golden ratio.
const MIXER: u64 = 0x9e37_79b9_7f4a_7c15;

/// A record that is not written yet.
#[derive(Debug)]
pub(crate) struct Sample {
    key: Vec<u8>,
    amount: Amount,
}

/// What samples stand for.
#[derive(Clone, Copy, Default, Debug)]
pub(crate) struct Amount {
    pub(crate) bytes: u64,
    /// The versions that a deletion has superseded.
    pub(crate) deleted_keys: u64,
}

impl Sample {
    /// The sample of a version, if it has one. It depends on the arguments alone, so a version that is sampled twice
    /// counts once.
    pub(crate) fn of(
        key: &[u8],
        value_bytes: usize,
        superseded: Revision,
        is_deleted: bool,
    ) -> Option<Self> {
        let bytes = superseded_bytes(key, value_bytes, is_deleted);
        let mixed = (u64::from(crc32c::crc32c(key)) << 32 ^ superseded.get()).wrapping_mul(MIXER);
        let drawn = (mixed ^ (mixed >> 32)).wrapping_mul(MIXER) >> (u64::BITS - SAMPLE_BITS);
        let stands_for = bytes.max(1 << SAMPLE_BITS);
        (drawn < bytes).then(|| Self {
            key: [SAMPLES[0], key, &superseded.get().to_be_bytes()].concat(),
            amount: Amount {
                bytes: stands_for,
                deleted_keys: u64::from(is_deleted) * stands_for / bytes,
            },
        })
    }

    pub(crate) fn write_to(&self, batch: &mut WriteBatch) {
        batch.put(
            &self.key,
            [self.amount.bytes, self.amount.deleted_keys].map(u64::to_be_bytes).concat(),
        );
    }
}

/// The revision and the amount of a record. One that does not decode stands for nothing.
pub(crate) fn decode(key: &[u8], value: &[u8]) -> (Revision, Amount) {
    let number = |bytes: Option<&[u8; 8]>| bytes.map_or(0, |it| u64::from_be_bytes(*it));
    let value = if value.len() == 16 { value } else { &[] };
    let amount =
        Amount { bytes: number(value.first_chunk()), deleted_keys: number(value.last_chunk()) };
    (Revision(number(key.last_chunk())), amount)
}

/// What a change makes obsolete: the version before it, and itself if it is a deletion.
pub(crate) fn superseded_bytes(key: &[u8], value_bytes: usize, is_deleted: bool) -> u64 {
    stored_bytes(key, value_bytes) + if is_deleted { stored_bytes(key, 0) } else { 0 }
}

/// What a version takes in a table file, approximately. The index has a key for each block, and two more indexes have one
/// for each block of that. So a long key is there four times.
pub(crate) fn stored_bytes(key: &[u8], value_bytes: usize) -> u64 {
    let (key_bytes, bytes) = (key.len() as u64, (key.len() + value_bytes + OVERHEAD_BYTES) as u64);
    let index_bytes = key_bytes * bytes.min(BLOCK_BYTES) / BLOCK_BYTES;
    bytes + index_bytes + 2 * index_bytes * key_bytes.min(BLOCK_BYTES) / BLOCK_BYTES
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Keys that change in turn must not have all samples or none.
    #[test]
    fn samples_stand_for_the_bytes_of_each_key() {
        for value_bytes in [60, 4_000, 100_000] {
            let versions = (16 << 20) / (value_bytes as u64 + 41);
            for (first, key) in [(0, b"a"), (1, b"b")] {
                let sample =
                    |number| Sample::of(key, value_bytes, Revision(first + 2 * number), false);
                let bytes: u64 = (0..versions).filter_map(sample).map(|it| it.amount.bytes).sum();
                assert!((13 << 20..19 << 20).contains(&bytes), "{bytes} for {value_bytes}");
            }
        }
    }
}
