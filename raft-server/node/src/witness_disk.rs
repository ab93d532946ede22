//! Keeps the log of a witness within its disk, on the thread that writes the log. A host of many groups does that for all of
//! its members at once.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use raft_core::ports::LogStore;

use crate::disk_budget::DiskBudget;
use crate::reserve_file::ReserveFile;
use crate::volume::Volume;

/// Commands leave a quarter of the reserve free, up to this size. A witness writes little else, and a large reserve must not
/// keep one that has room from storing entries.
const KEPT_BYTES_MAX: u64 = 4 << 20;
/// For votes and new bases, after another program has filled the disk.
const RESERVE_FILE_BYTES: u64 = 1 << 20;

/// What the driver and the thread of the log tell each other.
#[derive(Debug, Default)]
pub(crate) struct LogRoom {
    /// The weight of the entries that fit, as of the last write.
    free_bytes: AtomicU64,
    /// The entries that wait for the thread.
    pub(crate) queued_bytes: AtomicU64,
    pub(crate) is_low: AtomicBool,
    /// The driver has refused entries. That can happen before the space is low.
    pub(crate) is_refusing: AtomicBool,
    pub(crate) is_watched: AtomicBool,
    pub(crate) is_sample_due: AtomicBool,
}

impl LogRoom {
    /// The weight of the entries that may still be appended.
    pub(crate) fn bytes(&self) -> u64 {
        let queued_bytes = self.queued_bytes.load(Ordering::Acquire);
        self.free_bytes.load(Ordering::Relaxed).saturating_sub(queued_bytes)
    }
}

/// Keeps a [`LogRoom`] up to date. Every method may block.
pub(crate) struct WitnessDisk {
    room: Arc<LogRoom>,
    /// Decides whether the space is low.
    budget: DiskBudget,
    /// Decides what fits. `None` for a log in memory.
    of_log: Option<DiskBudget>,
    file: ReserveFile,
    /// As of the last sample.
    lacks_file: bool,
    free_bytes: u64,
    is_low: bool,
}

impl WitnessDisk {
    /// `chosen` is the disk in the snapshot options. Returns `None` if neither that nor the store names a disk.
    pub(crate) fn open(
        room: Arc<LogRoom>,
        chosen: Option<DiskBudget>,
        store: &mut dyn LogStore,
    ) -> Option<Self> {
        let directory = store.directory().map(PathBuf::from);
        let of_directory = directory.as_deref().and_then(budget_of);
        let budget = chosen.clone().or_else(|| of_directory.clone())?;
        let mut disk = Self {
            room,
            budget,
            of_log: of_directory.or_else(|| chosen.filter(|_| !store.never_blocks())),
            file: directory.map(|it| ReserveFile::new(&it, RESERVE_FILE_BYTES)).unwrap_or_default(),
            lacks_file: true,
            free_bytes: 0,
            is_low: false,
        };
        disk.sample();
        disk.relieve(store);
        disk.room.is_watched.store(true, Ordering::Relaxed);
        Some(disk)
    }

    /// Comes before each change of the store, however small: another program may have filled the disk since the last one.
    pub(crate) fn prepare(&mut self) {
        let is_due = self.room.is_sample_due.swap(false, Ordering::Relaxed);
        self.free_bytes = self.measure();
        // Far above the reserve, the regular samples do the rest: each system call is a notable part of a small write.
        let reserve_bytes = self.budget.reserve_bytes.max(2 * RESERVE_FILE_BYTES);
        let is_ample = self.of_log.is_some() && self.free_bytes / 2 > reserve_bytes;
        if is_due || self.is_low || self.lacks_file || !is_ample {
            self.sample();
        }
    }

    /// Whether commands of this weight can be written. The driver has admitted them, but another program may have taken the
    /// space since.
    pub(crate) fn fits(&self, command_bytes: u64) -> bool {
        command_bytes <= self.free_bytes.saturating_sub(self.kept_bytes() / 2)
    }

    pub(crate) fn on_written(&mut self, entry_bytes: u64) {
        self.free_bytes = self.free_bytes.saturating_sub(entry_bytes);
        self.publish_room();
        self.room.queued_bytes.fetch_sub(entry_bytes, Ordering::Release);
    }

    /// Has the store free what it can, if space is short. Only what is missing after that makes the witness shed entries.
    pub(crate) fn relieve(&mut self, store: &mut dyn LogStore) {
        if self.is_low || self.room.is_refusing.load(Ordering::Relaxed) {
            store.release_spare_space();
            self.sample();
        }
        self.publish_room();
        self.room.is_low.store(self.is_low, Ordering::Relaxed);
    }

    fn sample(&mut self) {
        let (free_bytes, held_bytes) = (self.measure(), self.file.held_bytes());
        self.free_bytes = free_bytes;
        if held_bytes > 0 && free_bytes < RESERVE_FILE_BYTES / 2 {
            self.file.remove();
        } else if held_bytes < self.file.bytes() && free_bytes >= 3 * RESERVE_FILE_BYTES {
            self.file.create();
            self.free_bytes = self.measure();
        } else if held_bytes == 0 {
            // Commands must not take the space that the file has freed.
            self.free_bytes = free_bytes.saturating_sub(self.file.bytes());
        }
        self.lacks_file = self.file.held_bytes() < self.file.bytes();
        self.is_low = self.budget.sample(self.is_low).is_some_and(|(_, is_low)| is_low);
    }

    /// Space that cannot be read counts as sufficient.
    fn measure(&self) -> u64 {
        self.of_log.as_ref().and_then(|disk| disk.free_bytes().ok()).unwrap_or(u64::MAX)
    }

    /// A store may write an entry twice.
    fn publish_room(&self) {
        let bytes = self.free_bytes.saturating_sub(self.kept_bytes()) / 2;
        self.room.free_bytes.store(bytes, Ordering::Relaxed);
    }

    fn kept_bytes(&self) -> u64 {
        (self.of_log.as_ref().map_or(0, |disk| disk.reserve_bytes) / 4).min(KEPT_BYTES_MAX)
    }
}

fn budget_of(directory: &Path) -> Option<DiskBudget> {
    // A process that has no descriptor left still knows its disk.
    let (open, path) = (File::open(directory).ok(), directory.to_owned());
    let volume = move || open.as_ref().map_or_else(|| Volume::of(&path), Volume::of_open);
    Some(DiskBudget::new(volume().ok()?.reserve_bytes(), move || Ok(volume()?.free_bytes)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reserve_file_returns_with_the_first_write_after_the_space() {
        let (directory, free_bytes) = (tempfile::tempdir().unwrap(), Arc::new(AtomicU64::new(0)));
        let measured = Arc::clone(&free_bytes);
        let budget = DiskBudget::new(0, move || Ok(measured.load(Ordering::Relaxed)));
        let mut disk = WitnessDisk {
            room: Arc::default(),
            of_log: Some(budget.clone()),
            budget,
            file: ReserveFile::new(directory.path(), RESERVE_FILE_BYTES),
            lacks_file: true,
            free_bytes: 0,
            is_low: false,
        };
        let held = [1 << 30, 0, 1 << 30].map(|bytes| {
            free_bytes.store(bytes, Ordering::Relaxed);
            disk.prepare();
            disk.file.held_bytes()
        });
        assert_eq!(held, [RESERVE_FILE_BYTES, 0, RESERVE_FILE_BYTES]);
    }

    #[test]
    fn disk_of_a_directory_that_cannot_be_opened_is_measured() {
        let directory = tempfile::tempdir().unwrap();
        assert!(budget_of(&directory.path().join("missing")).unwrap().free_bytes().unwrap() > 0);
    }
}
