//! The totals of what revisions have superseded. Unlike [samples](super::sample) they are no estimates: their sum up to a
//! revision is at least what a sweep could free there. They do not tell where that is.
//!
//! | key in `default` | value |
//! | --- | --- |
//! | `superseded-bytes` | the revision up to which totals and samples are complete; may be missing |
//! | `superseded-bytes:`, a revision | the bytes that were superseded since the total before, up to this revision |
//! | the same | empty: the revision has deleted keys without reading them. It has no samples yet |
//!
//! They are no part of the replicated state, and releases that do not know them ignore them.

use raft_server_protocol::commands::Revision;
use rocksdb::WriteBatch;

/// Key of the revision up to which totals and samples are complete.
pub(crate) const COMPLETE_KEY: &[u8] = b"superseded-bytes";
const PREFIX: &[u8] = b"superseded-bytes:";
/// Fewer bytes are carried to the next total.
const BYTES_MIN: u64 = 64 << 10;

/// The totals that are not written yet.
#[derive(Debug)]
pub(crate) struct Totals {
    /// One for each revision; `None` if it is not known.
    staged: Vec<(Revision, Option<u64>)>,
    carried_bytes: u64,
}

impl Default for Totals {
    /// The process before may have carried so much.
    fn default() -> Self {
        Self { staged: Vec::new(), carried_bytes: BYTES_MIN - 1 }
    }
}

impl Totals {
    /// Revisions do not fall from one call to the next.
    pub(crate) fn add(&mut self, at: Revision, bytes: Option<u64>) {
        match self.staged.last_mut().filter(|(last, _)| *last == at) {
            Some((_, sum)) => *sum = sum.zip(bytes).map(|(sum, bytes)| sum + bytes),
            None => self.staged.push((at, bytes)),
        }
    }

    /// Removes what was added for a revision, which is the last one.
    pub(crate) fn roll_back(&mut self, at: Revision) {
        self.staged.pop_if(|(last, _)| *last == at);
    }

    pub(crate) fn move_to(&mut self, batch: &mut WriteBatch) {
        for (at, bytes) in self.staged.drain(..) {
            let Some(bytes) = bytes else {
                batch.put(key(at), []);
                continue;
            };
            self.carried_bytes += bytes;
            if self.carried_bytes >= BYTES_MIN {
                put(batch, at, std::mem::take(&mut self.carried_bytes));
            }
        }
    }
}

pub(crate) fn key(at: Revision) -> Vec<u8> {
    [PREFIX, &at.get().to_be_bytes()].concat()
}

pub(crate) fn put(batch: &mut WriteBatch, at: Revision, bytes: u64) {
    batch.put(key(at), bytes.to_be_bytes());
}

/// The revision of a record, and its bytes if they are known.
pub(crate) fn decode(key: &[u8], value: &[u8]) -> (Revision, Option<u64>) {
    let at = key.last_chunk().map_or(0, |at| u64::from_be_bytes(*at));
    (Revision(at), value.try_into().ok().map(u64::from_be_bytes))
}

/// Adds the record that totals and samples are complete up to a revision.
pub(crate) fn put_complete(batch: &mut WriteBatch, revision: Revision) {
    batch.put(COMPLETE_KEY, revision.get().to_be_bytes());
}
