//! A directory that is used through an open handle.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::ops::Deref;
use std::path::{self, Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, LazyLock, Mutex, MutexGuard, OnceLock, PoisonError, Weak};
use std::time::{Duration, Instant};

use super::change::{self, DirectoryChanged};
use super::error::{DirectoryError, io_error};
use super::names::{self, shown};

/// The directories that this process holds, by their descriptors.
static HELD: Mutex<BTreeMap<u32, Weak<Handle>>> = Mutex::new(BTreeMap::new());

/// An open directory. Its [`path`](Self::path) leads to it whatever is mounted over it, moved or deleted later.
///
/// A library that works by path, such as RocksDB, would otherwise write to whichever directory is at that path, and delete
/// the files there that it does not know. The path is `/proc/self/fd/N`, and is valid only while this value or a clone
/// exists. On other systems than Linux it is the path that was given.
///
/// Directories that are opened through it belong to it for as long as they are open: a [`check`](Self::check) of one of
/// them checks all.
#[derive(Clone, Debug)]
pub struct HeldDirectory {
    handle: Arc<Handle>,
    /// The directory is checked while a clone of this exists.
    _in_use: Option<Arc<()>>,
}

#[derive(Debug)]
struct Handle {
    file: File,
    /// Leads through `file`.
    path: PathBuf,
    /// The path that the user has given.
    name: PathBuf,
    /// Where the next start will look. It leads through no handle.
    location: PathBuf,
    tree: Arc<Tree>,
}

/// A directory, and those that were opened through it.
#[derive(Debug, Default)]
struct Tree {
    /// The outer ones first.
    directories: Mutex<Vec<(Weak<Handle>, Weak<()>)>>,
    /// The first change stays, also if it is undone: a restart has to find out what the files hold.
    changed: OnceLock<DirectoryChanged>,
    /// In microseconds of [`now`]; zero before the first check.
    checked_at: AtomicU64,
}

impl HeldDirectory {
    /// Opens a directory that exists.
    ///
    /// # Errors
    /// When it cannot be opened, and on a Linux without `/proc`.
    pub fn open(directory: impl AsRef<Path>) -> Result<Self, DirectoryError> {
        let directory = directory.as_ref();
        let handle = match Self::containing(directory) {
            Some(outer) if outer.path() == directory => outer.handle,
            Some(outer) => Handle::open(directory, Arc::clone(&outer.handle.tree))?,
            None => Handle::open(directory, Arc::default())?,
        };
        Ok(Self::in_use(handle))
    }

    /// As [`open`](Self::open), for a directory whose content may be moved or deleted while it is open. The checks of the
    /// directory around it leave it out.
    ///
    /// # Errors
    /// Those of `open`.
    pub fn open_apart(directory: impl AsRef<Path>) -> Result<Self, DirectoryError> {
        Handle::open(directory.as_ref(), Arc::default()).map(Self::in_use)
    }

    /// The held directory through whose handle a path leads, if there is one. The result keeps that path valid, but does not
    /// keep the directory among those that are checked.
    #[must_use]
    pub fn containing(path: &Path) -> Option<Self> {
        let (descriptor, _) = names::split(path)?;
        let handle = lock(&HELD).get(&descriptor)?.upgrade()?;
        Some(Self { handle, _in_use: None })
    }

    /// The path for all work in the directory. In messages use [`name`](Self::name) or [`shown`].
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.handle.path
    }

    /// As [`path`](Self::path), in a form that child processes can use too.
    #[must_use]
    pub fn path_for_children(&self) -> PathBuf {
        match names::split(self.path()).zip(names::own_process()) {
            Some(((descriptor, _), process)) => {
                format!("/proc/{}/fd/{descriptor}", process.display()).into()
            }
            None => self.path().to_owned(),
        }
    }

    /// The path that the user has given.
    #[must_use]
    pub fn name(&self) -> &Path {
        &self.handle.name
    }

    /// Checks that this directory, and each that belongs with it, is still where it was opened. May block as long as the file
    /// system does.
    ///
    /// # Errors
    /// When one is not. Every later check has the same error.
    pub fn check(&self) -> Result<(), DirectoryChanged> {
        let tree = &self.handle.tree;
        self.last_check()?;
        tree.checked_at.store(now(), Ordering::Relaxed);
        let directories = lock(&tree.directories).clone();
        for (handle, in_use) in directories {
            // Its owner may have closed and removed it during the check.
            if let Some(Err(changed)) = handle.upgrade().map(|it| it.check())
                && in_use.strong_count() > 0
            {
                return Err(tree.changed.get_or_init(|| changed).clone());
            }
        }
        Ok(())
    }

    /// As [`check`](Self::check), but makes no system call if the last check is more recent than `interval`.
    ///
    /// # Errors
    /// Those of `check`.
    pub fn check_every(&self, interval: Duration) -> Result<(), DirectoryChanged> {
        let checked_at = self.handle.tree.checked_at.load(Ordering::Relaxed);
        let age = Duration::from_micros(now().saturating_sub(checked_at));
        if checked_at > 0 && age < interval { self.last_check() } else { self.check() }
    }

    /// Checks only this directory.
    ///
    /// # Errors
    /// When it is not where it was opened.
    pub fn check_alone(&self) -> Result<(), DirectoryChanged> {
        self.handle.check().map_err(|it| self.handle.tree.changed.get_or_init(|| it).clone())
    }

    /// The result of the checks so far. Never blocks.
    ///
    /// # Errors
    /// When one has found a change.
    pub fn last_check(&self) -> Result<(), DirectoryChanged> {
        self.handle.tree.changed.get().cloned().map_or(Ok(()), Err)
    }

    fn in_use(handle: Arc<Handle>) -> Self {
        let in_use = Arc::new(());
        let mut directories = lock(&handle.tree.directories);
        directories.retain(|(_, in_use)| in_use.strong_count() > 0);
        let listed = directories.iter().find(|(it, _)| it.as_ptr() == Arc::as_ptr(&handle));
        let in_use = listed.and_then(|(_, in_use)| in_use.upgrade()).unwrap_or_else(|| {
            directories.push((Arc::downgrade(&handle), Arc::downgrade(&in_use)));
            in_use
        });
        drop(directories);
        Self { handle, _in_use: Some(in_use) }
    }
}

impl Deref for HeldDirectory {
    type Target = Path;

    fn deref(&self) -> &Path {
        self.path()
    }
}

impl AsRef<Path> for HeldDirectory {
    fn as_ref(&self) -> &Path {
        self.path()
    }
}

impl Handle {
    fn open(directory: &Path, tree: Arc<Tree>) -> Result<Arc<Self>, DirectoryError> {
        let failed = || io_error("open the directory", directory);
        // With the dot, anything but a directory is refused. To open a pipe would block.
        let file = File::open(directory.join(".")).map_err(failed())?;
        let path = path_through(&file).map_err(failed())?.unwrap_or_else(|| directory.to_owned());
        let (name, location) = (shown(directory), location_of(directory));
        let handle = Arc::new(Self { file, path, name, location, tree });
        if let Some((descriptor, _)) = names::split(&handle.path) {
            names::register(descriptor, handle.name.clone());
            lock(&HELD).insert(descriptor, Arc::downgrade(&handle));
        }
        Ok(handle)
    }

    fn check(&self) -> Result<(), DirectoryChanged> {
        let Some(change) = change::of(&self.file, &self.location) else { return Ok(()) };
        let path = if self.name.as_os_str().is_empty() { &self.location } else { &self.name };
        Err(DirectoryChanged { path: path.clone(), change })
    }
}

/// A relative path would not show a mount over the working directory. It stays relative only if this user may not pass the
/// directories above that one.
fn location_of(directory: &Path) -> PathBuf {
    if let Some((outer, (_, rest))) =
        HeldDirectory::containing(directory).zip(names::split(directory))
    {
        return outer.handle.location.join(rest);
    }
    let relative = Path::new(".").join(directory);
    path::absolute(&relative).ok().filter(|it| fs::metadata(it).is_ok()).unwrap_or(relative)
}

#[cfg(target_os = "linux")]
fn path_through(directory: &File) -> io::Result<Option<PathBuf>> {
    use std::os::fd::AsRawFd;

    let path = PathBuf::from(format!("/proc/self/fd/{}", directory.as_raw_fd()));
    let open = directory.metadata()?;
    match fs::metadata(&path) {
        Ok(found) if change::is_same(&open, &found) => Ok(Some(path)),
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        Ok(_) | Err(_) => Err(io::Error::other(
            "a node reaches its files through /proc/self/fd, which is missing: mount /proc",
        )),
    }
}

#[cfg(not(target_os = "linux"))]
fn path_through(_: &File) -> io::Result<Option<PathBuf>> {
    Ok(None)
}

/// Microseconds since some moment, and never zero.
fn now() -> u64 {
    static FIRST: LazyLock<Instant> = LazyLock::new(Instant::now);
    u64::try_from(FIRST.elapsed().as_micros()).unwrap_or(u64::MAX).max(1)
}

/// Each change of these lists is complete, so they are consistent after a panic under the lock.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
