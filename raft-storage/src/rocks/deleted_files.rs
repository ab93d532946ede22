//! Frees the files that RocksDB deletes in small parts.
//!
//! After a compaction RocksDB deletes hundreds of megabytes at once. A file system that discards freed space syncs
//! nothing meanwhile, for 100 ms and more. RocksDB's own limit for deletions is not in its Rust API. So a thread keeps
//! the large files open, and shortens those that have lost their last name and have no reader. Nothing of this is on disk: the end of
//! the process frees what is left.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fs::{self, File, OpenOptions};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use rustix::process::{Resource, getrlimit};

use crate::readers::Readers;

/// The time between two looks at the directory.
const LOOK_INTERVAL: Duration = Duration::from_millis(500);
/// The same while the directory is idle.
const IDLE_LOOK_INTERVAL: Duration = Duration::from_secs(2);
/// It is idle once no file was created or deleted in it for this long.
const IDLE_AFTER: Duration = Duration::from_secs(10);
/// So much is freed at a time, with this pause: 200 MiB a second, more than compactions write.
const PART_BYTES: u64 = 4 << 20;
const PAUSE: Duration = Duration::from_millis(20);
/// Files are left to RocksDB while the disk has less space than this, and freed at once while more than this waits.
const SPARE_BYTES: u64 = 2 << 30;
/// The part of the process's file descriptors that one database may use for this, and the most of them.
const DESCRIPTORS_DIVISOR: u64 = 16;
const FILES_MAX: u64 = 4096;

/// Paces the freeing of a database's deleted files until it is dropped. Drop it before the directory is removed.
#[derive(Debug)]
pub struct DeletedFiles {
    running: Option<(Sender<()>, JoinHandle<()>)>,
}

impl DeletedFiles {
    /// Watches the directory of an open database. If the system refuses a thread, files are freed at once.
    #[must_use]
    pub fn watch(directory: &Path) -> Self {
        let descriptors = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
        let files_max = usize::try_from((descriptors / DESCRIPTORS_DIVISOR).min(FILES_MAX));
        let files = OpenFiles::new(directory, files_max.unwrap_or(0), SPARE_BYTES);
        let (stop, stopped) = mpsc::channel();
        let thread = thread::Builder::new().name("free-files".to_owned());
        Self { running: thread.spawn(move || files.run(&stopped)).ok().map(|it| (stop, it)) }
    }
}

impl Drop for DeletedFiles {
    fn drop(&mut self) {
        if let Some((stop, thread)) = self.running.take() {
            drop(stop);
            // Its files are closed however it has ended.
            let _ = thread.join();
        }
    }
}

struct OpenFiles {
    directory: PathBuf,
    files_max: usize,
    spare_bytes: u64,
    /// By the numbers in their names, which rise.
    named: BTreeMap<u64, (PathBuf, File)>,
    /// Those of them that have had another name. Its reader may be one that this process cannot see.
    linked: BTreeSet<u64>,
    deleted: VecDeque<File>,
}

impl OpenFiles {
    fn new(directory: &Path, files_max: usize, spare_bytes: u64) -> Self {
        let directory = directory.to_owned();
        Self {
            directory,
            files_max,
            spare_bytes,
            named: BTreeMap::new(),
            linked: BTreeSet::new(),
            deleted: VecDeque::new(),
        }
    }

    fn run(mut self, stopped: &Receiver<()>) {
        let mut looked = Instant::now();
        loop {
            let pause = if self.deleted.is_empty() { self.look_interval() } else { PAUSE };
            if stopped.recv_timeout(pause) != Err(RecvTimeoutError::Timeout) {
                return;
            }
            if looked.elapsed() >= LOOK_INTERVAL {
                looked = Instant::now();
                self.look();
            }
            self.free_part();
        }
    }

    fn look_interval(&self) -> Duration {
        let changed = fs::metadata(&self.directory).and_then(|metadata| metadata.modified());
        let is_idle = changed.is_ok_and(|at| at.elapsed().is_ok_and(|time| time > IDLE_AFTER));
        if is_idle { IDLE_LOOK_INTERVAL } else { LOOK_INTERVAL }
    }

    /// Opens new files, and finds the deleted ones. After a failure all are closed, which does no other harm.
    fn look(&mut self) {
        if !self.try_look().unwrap_or(false) {
            self.named.clear();
            self.deleted.clear();
        }
    }

    /// Returns whether files may be kept open.
    fn try_look(&mut self) -> io::Result<bool> {
        let mut gone = Vec::new();
        for (number, (path, file)) in &self.named {
            self.linked.extend((rustix::fs::fstat(file)?.st_nlink > 1).then_some(*number));
            gone.extend((!path.try_exists()?).then_some(*number));
        }
        // If somebody has removed the whole directory, RocksDB still reads its files.
        fs::metadata(self.directory.join("CURRENT"))?;
        let gone = gone.iter().filter_map(|number| {
            let (_, file) = self.named.remove(number)?;
            (!self.linked.remove(number)).then_some(file)
        });
        // A checkpoint has further names for the files that it shares, and frees them itself.
        let is_nameless = |file: &File| rustix::fs::fstat(file).is_ok_and(|it| it.st_nlink == 0);
        let nameless: Vec<_> = gone.filter(is_nameless).collect();
        if !nameless.is_empty() {
            // The reader of a checkpoint or of a snapshot may have outlived its names.
            let readers = Readers::find(None);
            let is_unread = |file: &File| file.metadata().is_ok_and(|it| !readers.may_read(&it));
            self.deleted.extend(nameless.into_iter().filter(is_unread));
        }
        self.linked.retain(|number| self.named.contains_key(number));
        let lengths = self.deleted.iter().map(|file| Ok(file.metadata()?.len()));
        let disk = rustix::fs::statvfs(&self.directory)?;
        if disk.f_bavail.saturating_mul(disk.f_frsize) < self.spare_bytes
            || lengths.sum::<io::Result<u64>>()? > SPARE_BYTES
        {
            return Ok(false);
        }
        for entry in fs::read_dir(&self.directory)? {
            let path = entry?.path();
            self.keep_open(&path);
        }
        Ok(true)
    }

    /// Beyond the bound the oldest files are closed: they are the last to be compacted.
    fn keep_open(&mut self, path: &Path) {
        let is_data = path.extension().is_some_and(|kind| kind == "sst" || kind == "log");
        let number = path.file_stem().and_then(|stem| stem.to_str()?.parse::<u64>().ok());
        let Some(number) = number.filter(|it| is_data && !self.named.contains_key(it)) else {
            return;
        };
        let is_full = self.named.len() + self.deleted.len() >= self.files_max;
        if is_full && self.named.first_key_value().is_none_or(|(oldest, _)| number < *oldest) {
            return;
        }
        if fs::metadata(path).is_ok_and(|metadata| metadata.len() > PART_BYTES)
            && let Ok(file) = OpenOptions::new().write(true).open(path)
        {
            self.named.insert(number, (path.to_owned(), file));
            if is_full {
                self.named.pop_first();
            }
        }
    }

    fn free_part(&mut self) {
        let Some(file) = self.deleted.front() else { return };
        let length = file.metadata().map_or(0, |metadata| metadata.len());
        if length <= PART_BYTES || file.set_len(length - PART_BYTES).is_err() {
            self.deleted.pop_front();
        }
    }
}

#[cfg(test)]
mod tests {
    use tempfile::TempDir;

    use super::*;

    const LENGTH: u64 = 3 * PART_BYTES;

    /// A database with these files, and a descriptor for each that does not read it.
    fn database<const N: usize>(names: [&str; N]) -> (TempDir, [File; N]) {
        let directory = tempfile::tempdir().unwrap();
        fs::write(directory.path().join("CURRENT"), "").unwrap();
        let files = names.map(|name| File::create(directory.path().join(name)).unwrap());
        files.iter().for_each(|file| file.set_len(LENGTH).unwrap());
        (directory, files)
    }

    fn lengths<const N: usize>(files: &[File; N]) -> [u64; N] {
        files.each_ref().map(|file| file.metadata().unwrap().len() / PART_BYTES)
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn only_a_file_without_any_name_is_shortened_and_in_parts() {
        let (directory, files) = database(["000007.sst", "000008.sst", "000009.log"]);
        let path = |name| directory.path().join(name);
        let mut open = OpenFiles::new(directory.path(), 10, 0);
        open.look();
        fs::hard_link(path("000007.sst"), path("checkpoint")).unwrap();
        fs::remove_file(path("000007.sst")).unwrap();
        fs::remove_file(path("000009.log")).unwrap();
        open.look();
        for expected in [[3, 3, 2], [3, 3, 1], [3, 3, 1], [3, 3, 1]] {
            open.free_part();
            assert_eq!(lengths(&files), expected);
        }
        assert!(open.deleted.is_empty());
    }

    #[test]
    fn reader_of_a_removed_checkpoint_keeps_its_data() {
        let (directory, files) = database(["000007.sst"]);
        let path = |name| directory.path().join(name);
        let mut open = OpenFiles::new(directory.path(), 10, 0);
        open.look();
        fs::hard_link(path("000007.sst"), path("checkpoint")).unwrap();
        let _reader = File::open(path("checkpoint")).unwrap();
        fs::remove_file(path("checkpoint")).unwrap();
        fs::remove_file(path("000007.sst")).unwrap();
        open.look();
        open.free_part();
        assert_eq!(lengths(&files), [3]);
    }

    #[test]
    fn file_that_has_had_another_name_keeps_its_data_without_a_known_reader() {
        let (directory, files) = database(["000007.sst"]);
        let path = |name| directory.path().join(name);
        let mut open = OpenFiles::new(directory.path(), 10, 0);
        open.look();
        fs::hard_link(path("000007.sst"), path("checkpoint")).unwrap();
        open.look();
        fs::remove_file(path("checkpoint")).unwrap();
        fs::remove_file(path("000007.sst")).unwrap();
        open.look();
        open.free_part();
        assert_eq!(lengths(&files), [3]);
    }

    /// The open files may be the last copy of the data.
    #[test]
    fn files_of_a_removed_directory_keep_their_data() {
        let (directory, files) = database(["000007.sst"]);
        let mut open = OpenFiles::new(directory.path(), 10, 0);
        open.look();
        fs::remove_file(directory.path().join("000007.sst")).unwrap();
        fs::remove_file(directory.path().join("CURRENT")).unwrap();
        open.look();
        open.free_part();
        assert_eq!(lengths(&files), [3]);
    }

    /// The next compaction needs the space of the one before, and connections need descriptors.
    #[test]
    fn open_files_are_bounded_by_space_and_by_descriptors() {
        let (directory, _files) = database(["000007.sst", "000009.sst", "000008.sst"]);
        let mut open = OpenFiles::new(directory.path(), 2, 0);
        open.look();
        assert_eq!(open.named.keys().copied().collect::<Vec<_>>(), [8, 9]);
        open.spare_bytes = u64::MAX;
        open.look();
        assert!(open.named.is_empty());
    }
}
