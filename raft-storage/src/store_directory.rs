//! What all stores on disk do with their directory before they read their own files.

use std::path::Path;
use std::time::Duration;

use raft_core::Identity;
use raft_core::ports::StoreError;

use crate::data_directory::{
    self, DirectoryError, DirectoryLock, HeldDirectory, IdentityFile, Stage, io_error, shown,
};
use crate::error::OpenError;
use crate::removals::Removals;

/// How long a log may go on writing to a directory that has changed, if nothing else checks it.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The directory of a store of one kind and format. It belongs to one node.
pub(crate) struct StoreDirectory<'a> {
    path: &'a Path,
    kind: &'static str,
    format: u32,
    pub(crate) identity_file: IdentityFile,
}

impl<'a> StoreDirectory<'a> {
    pub(crate) fn new(path: &'a Path, kind: &'static str, format: u32) -> Self {
        Self { path, kind, format, identity_file: IdentityFile::new(path, kind, format) }
    }

    /// The node that it belongs to; `None` if it has no store. Writes nothing and acquires no lock.
    pub(crate) fn owner(&self) -> Result<Option<Identity>, OpenError> {
        Ok(self.identity_file.read()?.map(|(identity, _)| identity))
    }

    /// Checks that it is empty or belongs to this node. Returns how far its store is created.
    pub(crate) fn check_owner(&self, identity: &Identity) -> Result<Option<Stage>, OpenError> {
        let Some((found, stage)) = self.identity_file.read()? else { return Ok(None) };
        if found != *identity {
            return Err(OpenError::OtherIdentity {
                path: shown(self.path),
                found: Box::new(found),
                expected: Box::new(*identity),
            });
        }
        Ok(Some(stage))
    }

    /// Creates it if it is missing, opens it, and locks it for this node. Also returns how far its store is created. All further
    /// work goes through the returned directory.
    pub(crate) fn lock(
        &self,
        identity: &Identity,
    ) -> Result<(HeldDirectory, DirectoryLock, Option<Stage>), OpenError> {
        let held = data_directory::hold(self.path)?;
        let opened = StoreDirectory::new(&held, self.kind, self.format);
        // Before the lock is acquired, because that writes to the directory.
        opened.check_owner(identity)?;
        let lock = DirectoryLock::acquire_for_store(&held)?;
        let stage = opened.check_owner(identity)?;
        data_directory::make_private(&held);
        Ok((held, lock, stage))
    }

    /// Completes the removals of an earlier process: on a full disk the log needs their space to open. The
    /// directory must be locked.
    pub(crate) fn removals(&self) -> Result<Removals, DirectoryError> {
        Removals::open_and_wait(self.path).map_err(io_error("clean up", self.path))
    }

    /// Opens the log in it as its owner, and changes it. Never creates a log.
    pub(crate) fn change_log<S, T>(
        &self,
        open: impl FnOnce(Identity) -> Result<S, OpenError>,
        change: impl FnOnce(S) -> Result<T, StoreError>,
    ) -> Result<T, OpenError> {
        let path = shown(self.path);
        let Some(identity) = self.owner()? else {
            return Err(OpenError::Damaged { path, detail: "it contains no log".to_owned() });
        };
        change(open(identity)?).map_err(|source| OpenError::Store { path, source })
    }
}

/// Fails if the directory of a log has changed. A restart would not find the write, so it must not be acknowledged.
pub(crate) fn check_before_write(directory: &HeldDirectory) -> Result<(), StoreError> {
    directory.check_every(CHECK_INTERVAL).map_err(|changed| StoreError::Io {
        operation: format!("writing to {}", directory.name().display()),
        source: Box::new(changed),
    })
}
