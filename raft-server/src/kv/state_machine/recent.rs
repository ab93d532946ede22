//! The newest versions of recently written keys, in memory.
//!
//! Every put reads the version before it, and many reads are of keys that have just changed. A lookup in RocksDB
//! costs several times as much as one here, also if it does not leave the write buffer.

use std::sync::{Arc, PoisonError, RwLock};

use quick_cache::Weighter;
use quick_cache::unsync::Cache;

use super::staged::Newest;

/// A key and a value that are longer together would displace many others.
const BYTES_MAX: usize = 8 << 10;
/// What an entry takes beside its key and its record, in bytes: its places in the tables of the cache, which
/// may be half empty, and what the allocator adds.
const ENTRY_BYTES: usize = 160;
/// The size of a usual entry, by which the cache estimates how many evicted keys it remembers.
const USUAL_BYTES: usize = 512;

/// A cache of records of the family of versions. Each record in it is the newest one of its key in the database.
/// A key that it lacks may or may not exist.
///
/// It belongs to one database, so a restore begins with an empty one. A compaction changes no newest version.
#[derive(Debug)]
pub(super) struct RecentVersions(RwLock<Records>);

type Records = Cache<Box<[u8]>, Arc<[u8]>, Memory>;

#[derive(Clone, Copy, Debug)]
struct Memory;

impl RecentVersions {
    pub(super) fn new(bytes_max: usize) -> Self {
        let entries = (bytes_max / USUAL_BYTES).max(1);
        Self(RwLock::new(Cache::with_weighter(entries, bytes_max as u64, Memory)))
    }

    /// The newest record of a key. Never waits: it finds nothing while a batch is written.
    pub(super) fn get(&self, key: &[u8]) -> Option<Arc<[u8]>> {
        self.0.try_read().ok()?.get(key).cloned()
    }

    /// Calls `write`, which writes these changes to the database. No lookup comes between its write and ours.
    pub(super) fn write<E>(
        &self,
        changes: &Newest,
        write: impl FnOnce() -> Result<(), E>,
    ) -> Result<(), E> {
        // After a panic all lookups find nothing.
        let mut records = self.0.write().unwrap_or_else(PoisonError::into_inner);
        write()?;
        let mut record = Vec::new();
        for (key, change) in changes {
            match change.version().filter(|it| key.len() + it.value.len() <= BYTES_MAX) {
                Some(version) => {
                    record.clear();
                    version.encode(&mut record);
                    // Copies: key and value are parts of a message, and would keep all of it in memory.
                    records.insert(Box::from(&key[..]), Arc::from(&record[..]));
                }
                None => drop(records.remove(&key[..])),
            }
        }
        Ok(())
    }
}

impl Weighter<Box<[u8]>, Arc<[u8]>> for Memory {
    fn weight(&self, key: &Box<[u8]>, record: &Arc<[u8]>) -> u64 {
        (ENTRY_BYTES + key.len() + record.len()) as u64
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use bytes::Bytes;

    use super::super::layout::Version;
    use super::super::staged::{Change, NewVersion};
    use super::*;
    use crate::kv::data::Revision;

    fn change(at: u64, value_bytes: Option<usize>) -> Change {
        let at = Revision(at);
        let set = value_bytes.map(|bytes| NewVersion::after(None, at, vec![7; bytes].into(), None));
        Change { at, set }
    }

    fn write(recent: &RecentVersions, key: &Bytes, change: Change) {
        recent.write(&Newest::from([(key.clone(), change)]), || Ok::<(), ()>(())).unwrap();
    }

    /// Some values are too large for the cache, or for this small one: their key must lose its earlier record.
    #[test]
    fn record_is_the_newest_one_or_missing_and_memory_is_bounded() {
        for seed in 0..50 {
            let mut rng = fastrand::Rng::with_seed(seed);
            let bytes_max = rng.usize(..40_000);
            let recent = RecentVersions::new(bytes_max);
            let (mut newest, mut found) = (HashMap::new(), 0);
            for at in 1..500 {
                let key = Bytes::from(vec![rng.u8(..40)]);
                let sizes = [None, Some(0), Some(300), Some(5_000), Some(BYTES_MAX)];
                let value_bytes = sizes[rng.usize(..sizes.len())];
                write(&recent, &key, change(at, value_bytes));
                newest.insert(key, value_bytes.map(|_| Revision(at)));
                let mut bytes = 0;
                for (key, modified) in &newest {
                    let Some(record) = recent.get(key) else { continue };
                    let version = Version::decode(&record).unwrap();
                    assert_eq!(Some(version.modified), *modified, "seed {seed}");
                    (bytes, found) = (bytes + ENTRY_BYTES + record.len(), found + 1);
                }
                assert!(bytes <= bytes_max, "seed {seed}: {bytes} bytes");
            }
            assert!(found > 0 || bytes_max < 1_000, "seed {seed}: nothing is cached");
        }
    }

    #[test]
    fn nothing_is_found_during_a_write_and_a_failed_one_changes_nothing() {
        let (recent, key) = (RecentVersions::new(1 << 20), Bytes::from("a"));
        write(&recent, &key, change(1, Some(1)));
        let before = recent.get(&key).unwrap();
        let changes = Newest::from([(key.clone(), change(2, Some(1)))]);
        assert_eq!(recent.write(&changes, || Err(recent.get(&key))), Err(None));
        assert_eq!(recent.get(&key), Some(before));
    }
}
