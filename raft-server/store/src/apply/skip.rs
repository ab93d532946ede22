//! The only command of version 4: it skips revisions after a recovery.
//!
//! The lost members may have written revisions that the survivors lack, and clients may have seen them. None of
//! these is used again, and a watch that continues at one ends as compacted.

use bytes::Bytes;
use raft_server_protocol::commands::Revision;

use super::store::Store;

/// The first byte of the command. The number of revisions follows, big-endian.
pub(crate) const VERSION: u8 = 4;
/// The highest revision that is skipped: etcd's API has signed ones.
const REVISION_MAX: u64 = u64::MAX / 4;

/// The entry of the log that skips so many revisions, and compacts all before them.
#[must_use]
#[doc(hidden)]
pub fn skip_command(revisions: u64) -> Bytes {
    [&[VERSION][..], &revisions.to_be_bytes()].concat().into()
}

/// The number of revisions, if the bytes are that command.
pub(crate) fn decode(bytes: &[u8]) -> Option<u64> {
    bytes.strip_prefix(&[VERSION])?.try_into().ok().map(u64::from_be_bytes)
}

impl Store {
    pub(crate) fn skip(&mut self, revisions: u64) {
        let skipped = self.state.revision.get().saturating_add(revisions).min(REVISION_MAX);
        let skipped = Revision(skipped).max(self.state.revision);
        self.database.set_skipped_to(skipped);
        (self.state.revision, self.state.compact_revision) = (skipped, skipped);
    }
}
