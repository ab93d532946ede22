//! The size of the store, and how its space is freed on request.

use raft_server_protocol::commands::Revision;
use rocksdb::DEFAULT_COLUMN_FAMILY_NAME;

use super::reader::KvReader;
use crate::format::layout::{SESSIONS, VERSIONS};
use crate::format::value::VALUES;
use crate::storage::{Database, OperationCounts};

/// The size and the revisions of a store at one moment.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct StoreFigures {
    /// As [`KvReader::size_bytes`].
    pub size_bytes: u64,
    /// The same without the compacted versions that are still on disk. An estimate.
    pub used_bytes: u64,
    /// The number of keys.
    pub keys: u64,
    /// The newest revision.
    pub revision: Revision,
    /// The oldest revision that can be read.
    pub compact_revision: Revision,
    /// What was applied since the store was opened.
    pub operations: OperationCounts,
}

impl KvReader {
    /// The present figures, which are read one after the other. Does not wait for the disk.
    #[must_use]
    pub fn figures(&self) -> StoreFigures {
        let (database, size_bytes) = (self.database(), self.size_bytes());
        StoreFigures {
            size_bytes,
            used_bytes: size_bytes.saturating_sub(database.sweep_state().released_bytes()),
            keys: database.keys(),
            compact_revision: database.compact_revision(),
            revision: database.revision(),
            operations: self.operations(),
        }
    }

    /// The oldest revision that can be read.
    #[must_use]
    pub fn compact_revision(&self) -> Revision {
        self.database().compact_revision()
    }

    /// Begins to free the space of all compacted versions, however few they are. That reads the whole store, and
    /// continues if the future is dropped. The future ends with it, or when the store is closed or replaced.
    pub fn sweep_fully(&self) -> impl Future<Output = ()> + Send + use<> {
        self.database().sweep_state().request()
    }

    /// Whether such a sweep is requested and has not ended.
    #[must_use]
    pub fn is_sweeping_fully(&self) -> bool {
        self.database().sweep_state().open_request().is_some()
    }

    /// At least what such a sweep would free of the versions, and what the other records have grown by since the last
    /// one. It does not depend on estimates, and is `u64::MAX` while it is not known.
    #[must_use]
    pub fn freeable_bytes_max(&self) -> u64 {
        let database = self.database();
        let bounds = *database.sweep_state().bounds();
        if bounds.compact_revision < database.compact_revision() {
            return u64::MAX;
        }
        let grown_bytes = database.record_bytes().saturating_sub(bounds.record_bytes);
        bounds.version_bytes.saturating_add(grown_bytes)
    }
}

impl Database {
    /// As [`KvReader::size_bytes`].
    pub(crate) fn size_bytes(&self) -> u64 {
        self.bytes_of(self.record_families().chain([VERSIONS, VALUES]))
    }

    /// Fits its caches and write buffers to its size.
    pub(crate) fn fit_memory(&self) {
        self.memory().fit(self.size_bytes());
    }

    /// The part of that which is not versions.
    pub(crate) fn record_bytes(&self) -> u64 {
        self.bytes_of(self.record_families())
    }

    /// The write buffers of a column family.
    pub(crate) fn buffered_bytes(&self, family: &str) -> u64 {
        self.property(family, "rocksdb.cur-size-all-mem-tables")
    }

    fn record_families(&self) -> impl Iterator<Item = &'static str> + use<> {
        self.is_upgraded().then_some(DEFAULT_COLUMN_FAMILY_NAME).into_iter().chain([SESSIONS])
    }

    /// A write buffer takes a megabyte for its first record, which is more than a small quota. So the buffers count for
    /// no more than what was written to them.
    fn bytes_of(&self, families: impl Iterator<Item = &'static str>) -> u64 {
        let (mut stored, mut buffered) = (0, 0);
        for family in families {
            stored += self.property(family, "rocksdb.live-sst-files-size");
            buffered += self.buffered_bytes(family);
        }
        stored + self.unflushed_bytes().min(buffered)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::read::reader::view;
    use crate::test_store::TestStore;

    /// A corruption check keeps its files for minutes. Beside a sweep it would take the store beyond its quota.
    #[test]
    fn size_leaves_out_replaced_files_that_a_read_still_uses() {
        let (mut store, value) = (TestStore::new(), "v".repeat(200 << 10));
        let (reader, database) = (store.reader(), store.reader().database());
        for _ in 0..2 {
            ["a", "b", "c"].into_iter().for_each(|key| store.put(key, &value));
            database.flush().unwrap();
        }
        let before = reader.figures().size_bytes;
        let _read = view(&database, None, Revision::ZERO).versions_once(None);
        database.compact_versions(&[], None);
        let after = reader.figures().size_bytes;
        assert!(after < before + before / 4, "{before} bytes before, {after} after");
    }
}
