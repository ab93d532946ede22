//! Removes large files and directories in the background, in steps.
//!
//! A file system frees the space of a file in one transaction of its journal. For several gigabytes that
//! takes seconds, in which no sync of a log ends.
//!
//! To shorten a file takes its data from all who have it open or mapped, also under a name that is gone. So a file that may have a
//! reader is removed as a whole.

use std::collections::VecDeque;
use std::ffi::OsStr;
use std::fs::{self, File, Metadata, OpenOptions};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use crate::data_directory::{HeldDirectory, shown};
use crate::readers::Readers;

/// What is not larger is removed at once.
pub(crate) const STEP_BYTES: u64 = 64 << 20;
/// The thread frees a step in so many parts. A disk that discards a whole one does nothing else for 30 ms.
const PARTS: u64 = 8;
/// The files of a log are removed at once up to so many steps: that is more than a usual compaction frees.
const LOG_STEPS: u64 = 4;
/// Between two parts, for the syncs of others.
const PAUSE_MIN: Duration = Duration::from_millis(20);
const PAUSE_MAX: Duration = Duration::from_millis(500);
/// A pause is so many times as long as the part before it: a slow or busy disk gets more time.
const PAUSE_FACTOR: u32 = 9;
/// How long the thread waits for the removal of the other name of a log's file. RocksDB keeps a file while a flush or a reader may use it.
const LINK_TIME_MAX: Duration = Duration::from_secs(10);
/// The beginning of the names of what is removed in the background.
const PREFIX: &str = "removed-";

/// Removes the files and directories in one directory.
///
/// What is large is renamed to `removed-N` before a thread frees its space: a restart never finds a part of
/// it under the former name. No caller waits for the thread: it stops when this value and all [`Removed`] ones
/// are dropped, and the next [`Removals::open`] continues.
///
/// The files of a directory are removed one by one and never shortened: they may be links to those of an engine that still reads
/// them. A single file is shortened in steps, unless it has another name or a reader that Linux shows to this process. On other
/// systems it is removed as a whole.
#[derive(Clone, Debug)]
pub struct Removals(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    directory: PathBuf,
    /// Keeps that path valid, also for the thread, which may outlive the store.
    held: Option<HeldDirectory>,
    step_bytes: u64,
    /// The number of the next name.
    next: AtomicU64,
    /// Passes names to the thread, which starts with the first one.
    thread: Mutex<Option<Sender<(PathBuf, Content)>>>,
}

/// What has a name `removed-N`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Content {
    /// Others may read it.
    Shared,
    /// Links to files that only their log reads, and only until it removes them.
    LinksOfLog,
}

/// A large file or directory without its former name. Dropping this lets its space be freed.
#[derive(Debug)]
pub struct Removed {
    path: PathBuf,
    content: Content,
    removals: Arc<Shared>,
}

impl Removals {
    /// Removes what is in `directory`. Continues what an earlier process did not complete.
    ///
    /// # Errors
    /// When the directory cannot be read.
    pub fn open(directory: &Path) -> io::Result<Self> {
        Self::with_steps(directory, STEP_BYTES)
    }

    /// As [`Removals::open`], but on return the space is free of what an earlier process did not complete: for
    /// a caller that needs it.
    ///
    /// # Errors
    /// When the directory cannot be read, or something in it cannot be removed.
    pub fn open_and_wait(directory: &Path) -> io::Result<Self> {
        for entry in fs::read_dir(directory)? {
            let entry = entry?;
            if number_of(&entry.file_name()).is_some() {
                let is_directory = entry.file_type()?.is_dir();
                let remove = if is_directory { fs::remove_dir_all } else { fs::remove_file };
                match remove(entry.path()) {
                    // The thread of an earlier store of this process may have been quicker.
                    Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                    removed => removed?,
                }
            }
        }
        Self::open(directory)
    }

    pub(crate) fn with_steps(directory: &Path, step_bytes: u64) -> io::Result<Self> {
        let mut left = Vec::new();
        for entry in fs::read_dir(directory)? {
            let name = entry?.file_name();
            left.extend(number_of(&name).map(|number| (number, directory.join(name))));
        }
        let next = left.iter().map(|(number, _)| number.saturating_add(1)).max();
        let shared = Arc::new(Shared {
            directory: directory.to_owned(),
            held: HeldDirectory::containing(directory),
            step_bytes,
            next: AtomicU64::new(next.unwrap_or(0)),
            thread: Mutex::new(None),
        });
        for (_, path) in left {
            shared.free(path, Content::Shared);
        }
        Ok(Self(shared))
    }

    /// Removes a file. On return its name is free; the space of a large one follows in the background.
    /// Succeeds if it does not exist.
    ///
    /// # Errors
    /// When it can neither be renamed nor removed, or is a directory.
    pub fn remove(&self, path: &Path) -> io::Result<()> {
        self.detach(path).map(drop)
    }

    /// As [`Removals::remove`], for a directory with everything in it.
    ///
    /// # Errors
    /// When it can neither be renamed nor removed, or is no directory.
    pub fn remove_directory(&self, path: &Path) -> io::Result<()> {
        self.take(path, true).map(drop)
    }

    /// As [`Removals::remove`], but a large file keeps its space until the returned value is dropped: for
    /// a file that others may have open.
    ///
    /// # Errors
    /// As for [`Removals::remove`].
    pub fn detach(&self, path: &Path) -> io::Result<Option<Removed>> {
        self.take(path, false)
    }

    fn take(&self, path: &Path, is_directory: bool) -> io::Result<Option<Removed>> {
        let metadata = match fs::symlink_metadata(path) {
            Ok(metadata) => metadata,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(error),
        };
        // What is of the other kind belongs to someone else: the removal below fails.
        let is_expected = metadata.is_dir() == is_directory;
        if is_expected && freed_bytes(path, &metadata)? > self.0.step_bytes {
            let name = self.0.next_name();
            // A directory on which a file system is mounted cannot be renamed.
            if fs::rename(path, &name).is_ok() {
                return Ok(Some(self.removed(name, Content::Shared)));
            }
        }
        let removed = if is_directory { fs::remove_dir_all(path) } else { fs::remove_file(path) };
        match removed {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            Ok(()) | Err(_) => Ok(None),
        }
    }

    /// Prepares the replacement of a file by a rename, which would free the space of a large one at once:
    /// the file keeps it until the returned value is dropped.
    #[must_use]
    pub fn before_replacement(&self, path: &Path) -> Option<Removed> {
        let length = fs::symlink_metadata(path).ok()?.len();
        if length <= self.0.step_bytes {
            return None;
        }
        let name = self.0.next_name();
        // If the file system has no links, the replacement is slow, and does no other harm.
        fs::hard_link(path, &name).ok()?;
        Some(self.removed(name, Content::Shared))
    }

    /// Prepares the removal of files of a log. If they are large together, they keep their space until the
    /// returned value is dropped. A file that is not removed in the meantime keeps its data.
    #[must_use]
    pub(crate) fn before_removal(&self, paths: &[PathBuf]) -> Option<Removed> {
        let lengths = paths.iter().filter_map(|path| Some(fs::symlink_metadata(path).ok()?.len()));
        if lengths.sum::<u64>() <= LOG_STEPS * self.0.step_bytes {
            return None;
        }
        let name = self.0.next_name();
        fs::create_dir(&name).ok()?;
        for (number, path) in paths.iter().enumerate() {
            // Without the link the removal is slow, and does no other harm.
            let _ = fs::hard_link(path, name.join(format!("{number}.link")));
        }
        Some(self.removed(name, Content::LinksOfLog))
    }

    fn removed(&self, path: PathBuf, content: Content) -> Removed {
        Removed { path, content, removals: Arc::clone(&self.0) }
    }
}

impl Drop for Removed {
    fn drop(&mut self) {
        self.removals.free(std::mem::take(&mut self.path), self.content);
    }
}

impl Shared {
    fn next_name(&self) -> PathBuf {
        let number = self.next.fetch_add(1, Ordering::Relaxed);
        self.directory.join(format!("{PREFIX}{number}"))
    }

    /// Lets the thread free the space of what has this name.
    fn free(&self, path: PathBuf, content: Content) {
        let mut thread = self.thread.lock().unwrap_or_else(PoisonError::into_inner);
        if thread.is_none() {
            let (sender, paths) = mpsc::channel();
            let (directory, part_bytes) = (self.directory.clone(), self.step_bytes / PARTS);
            let held = self.held.clone();
            let work = move || {
                let _held = held;
                Thread { paths, queue: VecDeque::new(), directory, part_bytes, freed: 0 }.run();
            };
            match thread::Builder::new().name("remove-files".to_owned()).spawn(work) {
                Ok(_) => *thread = Some(sender),
                Err(error) => {
                    tracing::warn!(path = %shown(&path).display(), %error, "it remains until the next start");
                    return;
                }
            }
        }
        if let Some(thread) = &*thread {
            // The thread ends after its senders.
            let _ = thread.send((path, content));
        }
    }
}

/// The number in the name of what is removed in the background.
fn number_of(name: &OsStr) -> Option<u64> {
    name.to_str()?.strip_prefix(PREFIX)?.parse().ok()
}

/// Frees the space of what it receives.
struct Thread {
    paths: Receiver<(PathBuf, Content)>,
    /// Received during a pause.
    queue: VecDeque<(PathBuf, Content)>,
    directory: PathBuf,
    part_bytes: u64,
    /// Since the last pause.
    freed: u64,
}

/// Why the thread does not complete a removal.
enum Interruption {
    /// The next process continues.
    Stopped,
    Failed(io::Error),
}

impl From<io::Error> for Interruption {
    fn from(error: io::Error) -> Self {
        Self::Failed(error)
    }
}

impl Thread {
    fn run(&mut self) {
        while let Some((path, content)) = self.queue.pop_front().or_else(|| self.paths.recv().ok())
        {
            match self.remove(&path, content) {
                Ok(()) => {}
                Err(Interruption::Failed(error)) if error.kind() == io::ErrorKind::NotFound => {}
                Err(Interruption::Failed(error)) => {
                    tracing::warn!(path = %shown(&path).display(), %error, "it remains until the next start");
                }
                Err(Interruption::Stopped) => return,
            }
        }
    }

    fn remove(&mut self, path: &Path, content: Content) -> Result<(), Interruption> {
        // A power failure must not leave a shorter file under its former name.
        File::open(&self.directory)?.sync_all()?;
        let metadata = fs::symlink_metadata(path)?;
        if metadata.is_dir() {
            return self.remove_directory(path, content);
        }
        // The names come first: with a second one, a reader could come after the search.
        let is_unread =
            is_only_name(&metadata) && !Readers::find(path.file_name()).may_read(&metadata);
        self.remove_file(path, is_unread)
    }

    fn remove_directory(&mut self, path: &Path, content: Content) -> Result<(), Interruption> {
        let (deadline, is_log) = (Instant::now() + LINK_TIME_MAX, content == Content::LinksOfLog);
        for entry in fs::read_dir(path)? {
            let path = entry?.path();
            while is_log
                && !is_only_name(&fs::symlink_metadata(&path)?)
                && Instant::now() < deadline
            {
                self.pause(PAUSE_MIN)?;
            }
            if fs::symlink_metadata(&path)?.is_dir() {
                self.remove_directory(&path, content)?;
            } else {
                self.remove_file(&path, is_log)?;
            }
        }
        Ok(fs::remove_dir(path)?)
    }

    fn remove_file(&mut self, path: &Path, may_shorten: bool) -> Result<(), Interruption> {
        loop {
            let metadata = fs::symlink_metadata(path)?;
            // Others may have the file under another name.
            let length =
                if metadata.is_file() && is_only_name(&metadata) { metadata.len() } else { 0 };
            let began = Instant::now();
            if length <= self.part_bytes || !may_shorten {
                fs::remove_file(path)?;
                return self.on_freed(length, began.elapsed());
            }
            OpenOptions::new().write(true).open(path)?.set_len(length - self.part_bytes)?;
            self.on_freed(self.part_bytes, began.elapsed())?;
        }
    }

    fn on_freed(&mut self, bytes: u64, took: Duration) -> Result<(), Interruption> {
        self.freed += bytes;
        if self.freed < self.part_bytes {
            return Ok(());
        }
        let parts = u32::try_from(std::mem::take(&mut self.freed) / self.part_bytes);
        let shortest = PAUSE_MIN.saturating_mul(parts.unwrap_or(u32::MAX));
        self.pause((took * PAUSE_FACTOR).max(shortest).min(PAUSE_MAX))
    }

    fn pause(&mut self, time: Duration) -> Result<(), Interruption> {
        match self.paths.recv_timeout(time) {
            Ok(next) => self.queue.push_back(next),
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => return Err(Interruption::Stopped),
        }
        Ok(())
    }
}

/// The space that a removal frees. Files that have another name keep theirs.
fn freed_bytes(path: &Path, metadata: &Metadata) -> io::Result<u64> {
    if !metadata.is_dir() {
        return Ok(if is_only_name(metadata) { metadata.len() } else { 0 });
    }
    let mut bytes = 0;
    for entry in fs::read_dir(path)? {
        let entry = entry?;
        match entry.metadata() {
            Ok(metadata) => bytes += freed_bytes(&entry.path(), &metadata)?,
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(error),
        }
    }
    Ok(bytes)
}

/// Whether a file has one name. Where that is not known, files are removed at once.
fn is_only_name(metadata: &Metadata) -> bool {
    #[cfg(unix)]
    let names = std::os::unix::fs::MetadataExt::nlink(metadata);
    #[cfg(not(unix))]
    let names = {
        let _ = metadata;
        0
    };
    names == 1
}

#[cfg(unix)]
#[allow(clippy::unwrap_used, reason = "tests")]
#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt;

    use super::*;

    const STEP: u64 = 1_000;

    fn data(steps: usize) -> Vec<u8> {
        vec![7; steps * 1_000]
    }

    fn names(directory: &Path) -> Vec<String> {
        let entries = fs::read_dir(directory).unwrap();
        let mut names: Vec<_> =
            entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
        names.sort();
        names
    }

    fn wait_until_empty(directory: &Path) {
        while !names(directory).is_empty() {
            thread::yield_now();
        }
    }

    /// A restart must not find a shorter file, and a reader must not lose its data.
    #[test]
    fn large_file_loses_its_name_at_once_and_its_space_after_its_last_reader() {
        let directory = tempfile::tempdir().unwrap();
        let removals = Removals::with_steps(directory.path(), STEP).unwrap();
        let path = directory.path().join("file");
        fs::write(&path, data(10)).unwrap();
        let removed = removals.detach(&path).unwrap().expect("the file is large");
        assert_eq!(names(directory.path()), ["removed-0"]);
        assert_eq!(fs::metadata(&removed.path).unwrap().len(), 10 * STEP);
        drop(removed);
        wait_until_empty(directory.path());
    }

    /// Otherwise a small removal would take longer than without steps.
    #[test]
    fn small_file_is_removed_at_once() {
        let directory = tempfile::tempdir().unwrap();
        let removals = Removals::with_steps(directory.path(), STEP).unwrap();
        let path = directory.path().join("file");
        fs::write(&path, data(1)).unwrap();
        assert!(removals.detach(&path).unwrap().is_none());
        assert!(names(directory.path()).is_empty());
        removals.remove(&path).unwrap();
    }

    /// A restore after a crash needs the space of the one before.
    #[test]
    fn space_is_free_at_once_for_a_caller_that_needs_it() {
        let directory = tempfile::tempdir().unwrap();
        fs::write(directory.path().join("removed-7"), data(10)).unwrap();
        let database = directory.path().join("removed-8");
        fs::create_dir(&database).unwrap();
        fs::write(database.join("table"), data(3)).unwrap();
        fs::write(directory.path().join("removed"), "of another").unwrap();
        Removals::open_and_wait(directory.path()).unwrap();
        assert_eq!(names(directory.path()), ["removed"]);
    }

    /// A process does not wait for its removals.
    #[test]
    fn next_process_continues_a_removal() {
        let directory = tempfile::tempdir().unwrap();
        fs::write(directory.path().join("removed-7"), data(10)).unwrap();
        let database = directory.path().join("removed-8");
        fs::create_dir(&database).unwrap();
        fs::write(database.join("table"), data(3)).unwrap();
        let removals = Removals::with_steps(directory.path(), STEP).unwrap();
        assert_eq!(removals.0.next_name(), directory.path().join("removed-9"));
        wait_until_empty(directory.path());
    }

    /// An engine reads a table that it has replaced, and the last name is that in a checkpoint or in what a start finds.
    #[test]
    fn reader_keeps_the_data_of_a_file_whose_last_name_is_removed() {
        for last_name in
            ["file", "checkpoint/table", "checkpoint/0.link", "removed-3", "removed-3/table"]
        {
            let directory = tempfile::tempdir().unwrap();
            let [table, path] = ["table", last_name].map(|name| directory.path().join(name));
            fs::write(&table, data(2)).unwrap();
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::hard_link(&table, &path).unwrap();
            let reader = File::open(&table).unwrap();
            fs::remove_file(&table).unwrap();
            let removals = Removals::with_steps(directory.path(), STEP).unwrap();
            removals.remove(&directory.path().join("file")).unwrap();
            removals.remove_directory(&directory.path().join("checkpoint")).unwrap();
            wait_until_empty(directory.path());
            assert_eq!(reader.metadata().unwrap().len(), 2 * STEP, "{last_name}");
        }
    }

    /// An engine may run as another user, whose descriptors are hidden. One that only writes is not found either.
    #[test]
    #[cfg(target_os = "linux")]
    fn without_a_known_reader_only_a_single_file_is_shortened() {
        let directory = tempfile::tempdir().unwrap();
        let path = |name| directory.path().join(name);
        fs::create_dir(path("checkpoint")).unwrap();
        let files = ["file", "checkpoint/table"].map(|name| File::create(path(name)).unwrap());
        files.iter().for_each(|file| file.set_len(2 * STEP).unwrap());
        let removals = Removals::with_steps(directory.path(), STEP).unwrap();
        removals.remove(&path("file")).unwrap();
        removals.remove_directory(&path("checkpoint")).unwrap();
        wait_until_empty(directory.path());
        assert_eq!(files.map(|file| file.metadata().unwrap().len()), [STEP / PARTS, 2 * STEP]);
    }

    /// Checkpoints share the files of a database.
    #[test]
    fn file_with_another_name_keeps_its_data() {
        let directory = tempfile::tempdir().unwrap();
        let [kept, replaced, next] =
            ["kept", "replaced", "next"].map(|name| directory.path().join(name));
        fs::write(&kept, data(10)).unwrap();
        fs::hard_link(&kept, &replaced).unwrap();
        let removals = Removals::with_steps(directory.path(), STEP).unwrap();
        let removed = removals.before_replacement(&replaced).expect("the file is large");
        fs::write(&next, "next").unwrap();
        fs::rename(&next, &replaced).unwrap();
        assert_eq!(fs::metadata(&kept).unwrap().nlink(), 2);
        drop(removed);
        while names(directory.path()) != ["kept", "replaced"] {
            thread::yield_now();
        }
        assert_eq!(fs::read(&kept).unwrap(), data(10));
        removals.remove(&replaced).unwrap();
        assert_eq!(names(directory.path()), ["kept"]);
    }
}
