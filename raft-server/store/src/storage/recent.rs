//! The newest versions of recently written keys, in memory.
//!
//! Every put reads the version before it, and many reads are of keys that have just changed. A lookup in RocksDB
//! costs several times as much as one here, also if it does not leave the write buffer.
//!
//! Every put also adds an entry, which may never be read. So entries are appended to a buffer, and evicted with all of
//! it. A cache that allocates and evicts them one by one costs a new key a tenth of the CPU time of its put.

use std::hash::BuildHasher;
use std::ops::Range;
use std::sync::{PoisonError, RwLock};

use foldhash::quality::RandomState;
use rustc_hash::FxHashMap;

use super::staged::Newest;
use crate::format::layout::{Head, Version};
use crate::format::value::Value;

/// A key and a value that are longer together would displace many others. The record is kept without the value.
const BYTES_MAX: usize = 8 << 10;
/// The index of a generation takes up to this part of its memory.
const INDEX_SHARE: usize = 8;
/// What a place takes in a hash table that is nearly full.
const PLACE_BYTES: usize = 20;

/// A cache of records of the family of versions. Each record in it is the newest one of its key in the database.
/// A key that it lacks may or may not exist.
///
/// It belongs to one database, so a restore begins with an empty one. A compaction changes no newest version.
#[derive(Debug)]
pub(crate) struct RecentVersions<S = RandomState> {
    /// Clients choose the keys, and do not know its seed.
    hasher: S,
    generations: RwLock<Generations>,
}

/// When the young generation is full, it replaces the old one. A hash in the young one hides that in the old one.
#[derive(Debug, Default)]
struct Generations {
    young: Generation,
    old: Generation,
    /// The limits of each.
    bytes_max: usize,
    places_max: usize,
}

#[derive(Debug, Default)]
struct Generation {
    /// Keys, each followed by its record. Here a record begins with the bytes of its value that are left out: a `u32`.
    bytes: Vec<u8>,
    /// The place of the last key that was written with a hash.
    places: FxHashMap<u64, Place>,
}

#[derive(Clone, Copy, Debug)]
struct Place {
    start: u32,
    key_bytes: u16,
    record_bytes: u16,
}

impl RecentVersions {
    pub(crate) fn new(bytes_max: usize) -> Self {
        Self::with_hasher(bytes_max, RandomState::default())
    }
}

impl<S: BuildHasher> RecentVersions<S> {
    fn with_hasher(bytes_max: usize, hasher: S) -> Self {
        let recent = Self { hasher, generations: RwLock::default() };
        recent.limit(bytes_max);
        recent
    }

    /// Changes its size. If it has far more, it is emptied.
    pub(super) fn limit(&self, bytes_max: usize) {
        let bytes = (bytes_max / 2).min(u32::MAX as usize);
        let index_bytes = bytes / INDEX_SHARE;
        let mut generations = self.generations.write().unwrap_or_else(PoisonError::into_inner);
        let Generations { young, old, bytes_max, places_max } = &mut *generations;
        (*bytes_max, *places_max) = (bytes - index_bytes, index_bytes / PLACE_BYTES);
        // The young one hides outdated records of the old one, so it is never freed alone.
        if young.bytes.len().max(old.bytes.len()) > 2 * *bytes_max {
            (*young, *old) = Default::default();
        }
    }

    /// The newest record of a key. Never waits: it finds nothing while a batch is written.
    pub(crate) fn get(&self, key: &[u8]) -> Option<Box<[u8]>> {
        self.find(key, |omitted_bytes, record| (omitted_bytes == 0).then(|| record.into()))
    }

    /// The same for its head, also if the value is long.
    pub(crate) fn head(&self, key: &[u8]) -> Option<Head> {
        self.find(key, |omitted_bytes, record| {
            let head = Version::decode(record).ok()?.head();
            Some(Head { value_bytes: head.value_bytes + omitted_bytes, ..head })
        })
    }

    fn find<T>(&self, key: &[u8], read: impl FnOnce(usize, &[u8]) -> Option<T>) -> Option<T> {
        let hash = self.hasher.hash_one(key);
        let generations = self.generations.try_read().ok()?;
        let entry = generations.young.get(hash).or_else(|| generations.old.get(hash));
        let (_, record) = entry.filter(|(found, _)| *found == key)?;
        let (omitted_bytes, record) = record.split_first_chunk()?;
        read(u32::from_ne_bytes(*omitted_bytes) as usize, record)
    }

    /// Calls `write`, which writes these changes to the database. No lookup comes between its write and ours.
    pub(crate) fn write<E>(
        &self,
        changes: &Newest,
        write: impl FnOnce() -> Result<(), E>,
    ) -> Result<(), E> {
        // After a panic all lookups find nothing.
        let mut generations = self.generations.write().unwrap_or_else(PoisonError::into_inner);
        write()?;
        let mut record = Vec::new();
        for (key, change) in changes {
            let hash = self.hasher.hash_one(&key[..]);
            match change.stored().filter(|_| key.len() <= BYTES_MAX) {
                Some(mut version) => {
                    let is_long = version.value.reference().is_none()
                        && key.len() + version.value.len() > BYTES_MAX;
                    let omitted =
                        if is_long { std::mem::take(&mut version.value) } else { Value::EMPTY };
                    let omitted_bytes = u32::try_from(omitted.len()).expect("an entry is shorter");
                    record.clear();
                    record.extend_from_slice(&omitted_bytes.to_ne_bytes());
                    version.encode(&mut record);
                    generations.insert(hash, key, &record);
                }
                None => generations.remove(hash),
            }
        }
        Ok(())
    }
}

impl Generations {
    fn insert(&mut self, hash: u64, key: &[u8], record: &[u8]) {
        let bytes = key.len() + record.len();
        if bytes > self.bytes_max || self.places_max == 0 {
            return self.remove(hash);
        }
        // A key that changes all the time displaces no others.
        if self.young.overwrite(hash, key, record) {
            return;
        }
        if self.young.bytes.len() + bytes > self.bytes_max.min(self.young.bytes.capacity())
            || self.young.places.len() >= self.places_max
        {
            std::mem::swap(&mut self.young, &mut self.old);
            // Pages take memory only once they are written.
            self.young = Generation::default();
            self.young.bytes.reserve_exact(self.bytes_max);
            self.young.places.reserve(self.old.places.len());
        }
        self.young.append(hash, key, record);
    }

    fn remove(&mut self, hash: u64) {
        self.young.places.remove(&hash);
        self.old.places.remove(&hash);
    }
}

impl Generation {
    /// The key with this hash, and its record.
    fn get(&self, hash: u64) -> Option<(&[u8], &[u8])> {
        let place = self.places.get(&hash)?;
        Some(self.bytes[place.range()].split_at(place.key_bytes.into()))
    }

    /// Returns whether the hash had a place of this size.
    fn overwrite(&mut self, hash: u64, key: &[u8], record: &[u8]) -> bool {
        let Some(place) = self.places.get(&hash) else { return false };
        let (old_key, old_record) = self.bytes[place.range()].split_at_mut(place.key_bytes.into());
        let fits = old_key == key && old_record.len() == record.len();
        if fits {
            old_record.copy_from_slice(record);
        }
        fits
    }

    fn append(&mut self, hash: u64, key: &[u8], record: &[u8]) {
        let length = |bytes: &[u8]| bytes.len().try_into().expect("longer ones are not cached");
        let start = self.bytes.len().try_into().expect("a generation is not that large");
        self.places
            .insert(hash, Place { start, key_bytes: length(key), record_bytes: length(record) });
        self.bytes.extend_from_slice(key);
        self.bytes.extend_from_slice(record);
    }
}

impl Place {
    const fn range(self) -> Range<usize> {
        let start = self.start as usize;
        start..start + self.key_bytes as usize + self.record_bytes as usize
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;
    use std::hash::{BuildHasherDefault, Hasher};

    use bytes::Bytes;
    use raft_server_protocol::commands::Revision;

    use super::super::staged::{Change, NewVersion};
    use super::*;

    /// Two keys of one byte have each hash.
    #[derive(Default)]
    struct Colliding(u64);

    impl Hasher for Colliding {
        fn write(&mut self, bytes: &[u8]) {
            self.0 = u64::from(bytes[0] / 2);
        }

        fn finish(&self) -> u64 {
            self.0
        }
    }

    fn change(at: u64, value_bytes: Option<usize>) -> Change {
        let at = Revision(at);
        let set = value_bytes.map(|bytes| NewVersion::after(None, at, vec![7; bytes].into(), None));
        Change { at, set }
    }

    fn write(recent: &RecentVersions<impl BuildHasher>, key: &Bytes, change: Change) {
        recent.write(&Newest::from([(key.clone(), change)]), || Ok::<(), ()>(())).unwrap();
    }

    /// Some values are too large for the cache, or for this small one: their key must lose its earlier record.
    #[test]
    fn record_is_the_newest_one_or_missing_and_memory_is_bounded() {
        for seed in 0..50 {
            let mut rng = fastrand::Rng::with_seed(seed);
            let bytes_max = rng.usize(..40_000) >> rng.u8(..6);
            let recent =
                RecentVersions::with_hasher(bytes_max, BuildHasherDefault::<Colliding>::new());
            let (mut newest, mut found) = (HashMap::new(), 0);
            for at in 1..500 {
                let key = Bytes::from(vec![rng.u8(..40)]);
                let sizes = [None, Some(0), Some(0), Some(300), Some(5_000), Some(BYTES_MAX)];
                let value_bytes = sizes[rng.usize(..sizes.len())];
                write(&recent, &key, change(at, value_bytes));
                newest.insert(key, value_bytes.map(|bytes| (Revision(at), bytes)));
                for (key, expected) in &newest {
                    let Some(Head { version, value_bytes, .. }) = recent.head(key) else {
                        continue;
                    };
                    assert_eq!(Some((version.modified, value_bytes)), *expected, "seed {seed}");
                    let Some(record) = recent.get(key) else { continue };
                    let Version { modified, value, .. } = Version::decode(&record).unwrap();
                    assert_eq!(Some((modified, value.len())), *expected, "seed {seed}");
                    found += 1;
                }
                let Generations { young, old, .. } = &*recent.generations.read().unwrap();
                let bytes = |it: &Generation| it.bytes.capacity() + it.places.len() * PLACE_BYTES;
                assert!(bytes(young) + bytes(old) <= bytes_max, "seed {seed}");
            }
            assert!(found > 0 || bytes_max < 1_000, "seed {seed}: nothing is cached");
        }
    }

    #[test]
    fn newest_keys_stay_also_beside_one_that_changes_all_the_time() {
        let recent = RecentVersions::new(100_000);
        let key = |number: u64| Bytes::from(format!("{number:04}"));
        (1..=5_000).for_each(|at| write(&recent, &key(at), change(at, Some(100))));
        (5_001..10_000).for_each(|at| write(&recent, &key(0), change(at, Some(100))));
        assert!((4_701..=5_000).all(|number| recent.get(&key(number)).is_some()));
        assert_eq!(recent.get(&key(1)), None);
    }

    /// Otherwise each put of such a key reads the value before it.
    #[test]
    fn head_of_a_long_value_is_kept() {
        let (recent, key) = (RecentVersions::new(1 << 20), Bytes::from("a"));
        write(&recent, &key, change(1, Some(1 << 20)));
        assert_eq!(recent.head(&key).map(|head| head.value_bytes), Some(1 << 20));
        assert_eq!(recent.get(&key), None);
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
