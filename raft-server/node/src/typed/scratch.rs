//! Directories for the files of captures and restores.

use std::ops::Deref;
use std::path::{Path, PathBuf};
use std::{fs, io};

use raft_storage::data_directory::{HeldDirectory, make_private, shown};

/// A directory for the files of captures and restores. Put it on the file system of the state machine and of
/// the snapshot store, so that files can be linked. Its paths lead through a [`HeldDirectory`].
#[derive(Debug)]
pub struct Scratch {
    directory: HeldDirectory,
    paths: u64,
}

/// The path of a directory in a [`Scratch`]. What is there is removed when this is dropped.
#[derive(Debug)]
pub struct ScratchPath {
    path: PathBuf,
    /// Keeps the path valid.
    _directory: HeldDirectory,
}

impl Scratch {
    /// Creates the directory `scratch` in `parent`, and removes what a crash has left in it. Open the engine
    /// first, if its lock keeps a second process out.
    ///
    /// # Errors
    /// When the directory cannot be emptied or created.
    pub fn within(parent: &Path) -> io::Result<Self> {
        let directory = parent.join("scratch");
        let named = |error: io::Error| {
            let text = format!("cannot empty {}: {error}", shown(&directory).display());
            io::Error::new(error.kind(), text)
        };
        if directory.exists() {
            fs::remove_dir_all(&directory).map_err(named)?;
        }
        fs::create_dir_all(&directory).map_err(named)?;
        make_private(&directory);
        // An engine may move or empty the directory around it during a restore.
        let directory = HeldDirectory::open_apart(&directory).map_err(io::Error::other)?;
        Ok(Self { directory, paths: 0 })
    }

    /// A path at which nothing exists yet.
    pub fn path(&mut self) -> ScratchPath {
        self.paths += 1;
        let path = self.directory.path_for_children().join(self.paths.to_string());
        ScratchPath { path, _directory: self.directory.clone() }
    }
}

impl Deref for ScratchPath {
    type Target = Path;

    fn deref(&self) -> &Path {
        &self.path
    }
}

impl AsRef<Path> for ScratchPath {
    fn as_ref(&self) -> &Path {
        &self.path
    }
}

impl Drop for ScratchPath {
    fn drop(&mut self) {
        // The next start removes what remains.
        let _ = fs::remove_dir_all(&self.path);
    }
}
