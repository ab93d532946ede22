//! The directories of the store, beside the identity file: the database, the one that replaces it,
//! and the captured states.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use raft_core::Identity;
use raft_storage::Removals;
use raft_storage::data_directory::{self, DirectoryLock, shown};

use super::identity::{self, FIRST_DATABASE, POINTER_FILE};
use crate::error::OpenError;

/// The name by which log filters select this file.
const TARGET: &str = "raft_server::kv::state_machine::directory";

const CAPTURE_PREFIX: &str = "capture-";

/// The directory of the store. It is locked until this and every directory in it are dropped.
///
/// The first database is in `db`. A restore builds the next one in `db-1`, `db-2` and so on, and
/// then names it in the pointer file: that is the one moment at which the state changes. An open
/// store removes every other database and every captured state, which a crash may have left. While it is
/// in use, the space of large ones is freed in the background.
#[derive(Debug)]
pub(crate) struct StoreDirectory {
    path: PathBuf,
    lock: Arc<DirectoryLock>,
    removals: Removals,
    /// The number of the current database; zero is `db`.
    current: u64,
    captures: u64,
}

impl StoreDirectory {
    /// Opens the directory of a store and returns that of its database.
    ///
    /// # Errors
    /// When the directory belongs to another node, has another format, is in use, is damaged, or
    /// cannot be read or created.
    pub(crate) fn open(
        path: &Path,
        identity: &Identity,
    ) -> Result<(Self, OwnedDirectory), OpenError> {
        let held = data_directory::hold(path)?;
        // The lock keeps this path valid.
        let (path, lock) = (held.path(), Arc::new(identity::claim(&held, identity)?));
        let current = current(path)?;
        // A snapshot that is restored next may need their space.
        remove_leftovers(path, &database_name(current))?;
        let removals = Removals::open_and_wait(path).map_err(file_error("clean up", path))?;
        let this = Self { path: path.to_owned(), lock, removals, current, captures: 0 };
        let database = this.owned(&database_name(current));
        database.keep();
        Ok((this, database))
    }

    /// Raises the format of the store.
    pub(crate) fn upgrade(&self, identity: &Identity, format: u32) -> Result<(), OpenError> {
        identity::upgrade(&self.path, identity, format)
    }

    /// A directory for a captured state, which does not exist yet. It is removed when dropped.
    pub(crate) fn new_capture(&mut self) -> OwnedDirectory {
        self.captures += 1;
        self.owned(&format!("{CAPTURE_PREFIX}{}", self.captures))
    }

    /// A directory for the next database, which does not exist yet. It is removed when dropped,
    /// unless [`StoreDirectory::switch_to`] makes it the current one.
    ///
    /// # Errors
    /// When a remainder of an earlier attempt cannot be removed.
    pub(crate) fn new_database(&self) -> Result<OwnedDirectory, OpenError> {
        let directory = self.owned(&database_name(self.current + 1));
        remove(directory.path(), &self.removals)?;
        Ok(directory)
    }

    /// Makes a directory of [`StoreDirectory::new_database`] the one that is opened from now on. A
    /// crash leaves the earlier or the new one; after an error it is either of them.
    ///
    /// # Errors
    /// When a file cannot be written. The store must not be used further.
    pub(crate) fn switch_to(&mut self, database: &OwnedDirectory) -> Result<(), OpenError> {
        let number = self.current + 1;
        database.keep();
        sync(&self.path)?;
        let path = self.path.join(POINTER_FILE);
        let draft = self.path.join(format!("{POINTER_FILE}.new"));
        let write = || {
            let mut file = File::create(&draft)?;
            file.write_all(render(&database_name(number)).as_bytes())?;
            file.sync_all()?;
            fs::rename(&draft, &path)
        };
        write().map_err(file_error("write", &path))?;
        sync(&self.path)?;
        self.current = number;
        Ok(())
    }

    fn owned(&self, name: &str) -> OwnedDirectory {
        OwnedDirectory {
            path: self.path.join(name),
            is_removed: AtomicBool::new(true),
            removals: self.removals.clone(),
            _lock: Arc::clone(&self.lock),
        }
    }
}

/// A directory in a [`StoreDirectory`], which stays locked meanwhile.
#[derive(Debug)]
pub(crate) struct OwnedDirectory {
    path: PathBuf,
    /// Whether the directory is removed when this is dropped.
    is_removed: AtomicBool,
    removals: Removals,
    _lock: Arc<DirectoryLock>,
}

impl OwnedDirectory {
    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// A directory for temporary files beside this one, which does not exist yet. It is removed like that of a
    /// captured state.
    pub(crate) fn new_scratch(&self) -> Self {
        static CREATED: AtomicU64 = AtomicU64::new(0);
        let number = CREATED.fetch_add(1, Ordering::Relaxed) + 1;
        Self {
            path: self.path.with_file_name(format!("{CAPTURE_PREFIX}etcd-{number}")),
            is_removed: AtomicBool::new(true),
            removals: self.removals.clone(),
            _lock: Arc::clone(&self._lock),
        }
    }

    /// Does not remove the directory when this is dropped.
    pub(crate) fn keep(&self) {
        self.is_removed.store(false, Ordering::Release);
    }

    /// Removes the directory when this is dropped.
    pub(crate) fn remove_when_dropped(&self) {
        self.is_removed.store(true, Ordering::Release);
    }

    pub(super) fn is_removed_when_dropped(&self) -> bool {
        self.is_removed.load(Ordering::Acquire)
    }
}

impl Drop for OwnedDirectory {
    fn drop(&mut self) {
        if !*self.is_removed.get_mut() {
            return;
        }
        if let Err(error) = remove(&self.path, &self.removals) {
            tracing::warn!(target: TARGET, %error, "a directory remains until the next start");
        }
    }
}

/// The number of the current database.
fn current(path: &Path) -> Result<u64, OpenError> {
    let pointer = path.join(POINTER_FILE);
    let damaged = |detail: String| OpenError::DamagedIdentity { path: shown(&pointer), detail };
    let number = match fs::read_to_string(&pointer) {
        Ok(text) => {
            parse(&text).ok_or_else(|| damaged("its checksum does not match".to_owned()))?
        }
        // No restore was completed.
        Err(error) if error.kind() == io::ErrorKind::NotFound => 0,
        Err(error) => return Err(file_error("read", &pointer)(error)),
    };
    let name = database_name(number);
    let is_new = number == 0 && !names(path)?.iter().any(|name| number_of(name).is_some());
    if is_new || path.join(&name).exists() {
        return Ok(number);
    }
    Err(damaged(format!("the database `{name}` does not exist")))
}

fn names(path: &Path) -> Result<Vec<String>, OpenError> {
    let entries = fs::read_dir(path).map_err(file_error("read", path))?;
    let names = entries.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned()));
    names.collect::<io::Result<_>>().map_err(file_error("read", path))
}

fn remove_leftovers(path: &Path, current: &str) -> Result<(), OpenError> {
    for name in names(path)? {
        let is_other_database = number_of(&name).is_some() && name != current;
        if is_other_database || name.starts_with(CAPTURE_PREFIX) {
            let path = path.join(name);
            tracing::info!(target: TARGET, path = %shown(&path).display(), "removing what an earlier run left");
            fs::remove_dir_all(&path).map_err(file_error("remove", &path))?;
        }
    }
    Ok(())
}

fn database_name(number: u64) -> String {
    match number {
        0 => FIRST_DATABASE.to_owned(),
        number => format!("{FIRST_DATABASE}-{number}"),
    }
}

fn number_of(name: &str) -> Option<u64> {
    let rest = name.strip_prefix(FIRST_DATABASE)?;
    let number = if rest.is_empty() { 0 } else { rest.strip_prefix('-')?.parse().ok()? };
    (database_name(number) == name).then_some(number)
}

/// The content of the pointer file.
fn render(name: &str) -> String {
    format!("{name}\ncrc32c {:08x}\n", crc32c::crc32c(name.as_bytes()))
}

fn parse(text: &str) -> Option<u64> {
    let name = text.lines().next()?;
    if render(name) == text { number_of(name) } else { None }
}

/// Removes a directory if it exists.
fn remove(path: &Path, removals: &Removals) -> Result<(), OpenError> {
    removals.remove_directory(path).map_err(file_error("remove", path))
}

fn sync(path: &Path) -> Result<(), OpenError> {
    let sync = || File::open(path)?.sync_all();
    sync().map_err(file_error("sync the directory", path))
}

fn file_error(operation: &'static str, path: &Path) -> impl FnOnce(io::Error) -> OpenError {
    let path = path.to_owned();
    move |source| OpenError::File { operation, path: shown(&path), source }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A pointer file that names a wrong directory would show an old or an empty state.
    #[test]
    fn every_changed_byte_of_a_pointer_file_is_detected() {
        let text = render(&database_name(7));
        assert_eq!(parse(&text), Some(7));
        for at in 0..text.len() {
            let mut bytes = text.clone().into_bytes();
            bytes[at] ^= 1;
            assert_eq!(parse(&String::from_utf8_lossy(&bytes)), None, "byte {at}");
            assert_eq!(parse(&text[..at]), None, "truncated to {at} bytes");
        }
    }

    /// Other files in the directory are not ours and are not removed.
    #[test]
    fn only_names_of_databases_have_numbers() {
        assert_eq!(number_of("db"), Some(0));
        assert_eq!(number_of("db-12"), Some(12));
        for other in ["db-", "db-0", "db-01", "db-x", "db.old", "dbs", "capture-1", ""] {
            assert_eq!(number_of(other), None, "{other}");
        }
    }
}
