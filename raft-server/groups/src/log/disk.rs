//! Measures the free space on the disk of the log, on the thread that writes the log.

use std::io;
use std::path::Path;
use std::sync::Arc;

use raft_server_node::Volume;
use raft_server_node::hosted::ReserveFile;
use raft_storage::shared_log::SharedLog;

use super::space::{FreesSpace, Space};

/// The log writes about this fraction of the reserve in one batch. Cleaning leaves as much
/// free, for votes and tombstones.
const RESERVE_PARTS: u64 = 16;
/// The most free space that the log cleaner leaves to other writes.
const KEPT_BYTES_MAX: u64 = 16 << 20;
/// A tiny reserve must not cause a sync for each change.
const BATCH_BYTES_MIN: u64 = 128 << 10;

type FreeBytes = Box<dyn Fn() -> io::Result<u64> + Send>;

/// What the embedder has chosen. The rest follows from the directory of the log.
#[derive(Default)]
pub(crate) struct DiskOptions {
    pub(crate) reserve_bytes: Option<u64>,
    pub(crate) free_bytes: Option<FreeBytes>,
    pub(crate) frees_space: Option<FreesSpace>,
}

/// Keeps [`Space`] up to date, and creates and removes the reserve file. Every method may block.
pub(crate) struct Disk {
    pub(crate) space: Arc<Space>,
    /// `None` if the disk is not watched.
    measure: Option<FreeBytes>,
    file: ReserveFile,
    /// What the log can still write, including the space of the reserve file.
    room_bytes: u64,
}

impl Disk {
    pub(crate) fn open(options: DiskOptions, directory: Option<&Path>) -> Self {
        let DiskOptions { reserve_bytes, free_bytes, frees_space } = options;
        let measure = free_bytes.or_else(|| {
            let directory = directory?.to_owned();
            Some(Box::new(move || Ok(Volume::of(&directory)?.free_bytes)))
        });
        let volume = directory.and_then(|directory| Volume::of(directory).ok());
        let fitting = volume.map_or(Volume::RESERVE_BYTES_MAX, |volume| volume.reserve_bytes());
        let reserve_bytes = if measure.is_some() { reserve_bytes.unwrap_or(fitting) } else { 0 };
        let mut disk = Self {
            space: Arc::new(Space { reserve_bytes, frees_space, ..Space::default() }),
            measure: measure.filter(|_| reserve_bytes > 0),
            file: directory.map(|it| ReserveFile::new(it, reserve_bytes)).unwrap_or_default(),
            room_bytes: u64::MAX,
        };
        disk.sample(0);
        disk
    }

    /// A store keeps a batch in one file, and cleaning has to copy that file within the reserve.
    pub(super) fn batch_bytes_max(&self) -> u64 {
        let bytes = (self.space.reserve_bytes / RESERVE_PARTS).max(BATCH_BYTES_MIN);
        if self.space.is_watched() { bytes } else { u64::MAX }
    }

    /// Counts a batch that is about to be written. Another program may have filled the disk since the last one, and only a
    /// sample frees the space of the reserve file.
    pub(super) fn before_write(&mut self, bytes: u64) {
        if bytes > 0 {
            self.sample(bytes);
        }
    }

    pub(super) fn limit_cleaning(&self, log: &mut SharedLog) {
        // On a full disk the cleaner has only what the reserve file has freed.
        let kept_bytes = (self.space.reserve_bytes / RESERVE_PARTS).min(KEPT_BYTES_MAX);
        log.set_room(self.room_bytes.saturating_sub(kept_bytes), self.space.is_low());
    }

    /// Reads the free space, before a write of this size. Space that cannot be read counts as sufficient.
    pub(super) fn sample(&mut self, write_bytes: u64) {
        let Some(measure) = &self.measure else { return };
        let (free_bytes, held_bytes) = (measure().unwrap_or(u64::MAX), self.file.held_bytes());
        self.set_room(free_bytes.saturating_add(held_bytes).saturating_sub(write_bytes));
        let (left_bytes, reserve_bytes) = (self.space.free_bytes(), self.space.reserve_bytes);
        if held_bytes > 0 && left_bytes < reserve_bytes / 4 {
            self.file.remove();
        } else if held_bytes < self.file.bytes() && left_bytes >= reserve_bytes / 2 {
            self.file.create();
        }
    }

    fn set_room(&mut self, bytes: u64) {
        self.room_bytes = bytes;
        self.space.set_free_bytes(bytes.saturating_sub(self.file.bytes()));
    }
}
