//! What all stores on disk do with their directory before they read their own files.

use std::path::Path;

use raft_core::Identity;
use raft_core::ports::StoreError;

use crate::data_directory::{self, DirectoryError, DirectoryLock, IdentityFile, Stage};
use crate::error::OpenError;
use crate::removals::Removals;

/// The directory of a store of one kind and format. It belongs to one node.
pub(crate) struct StoreDirectory<'a> {
    path: &'a Path,
    pub(crate) identity_file: IdentityFile,
}

impl<'a> StoreDirectory<'a> {
    pub(crate) fn new(path: &'a Path, kind: &'static str, format: u32) -> Self {
        Self { path, identity_file: IdentityFile::new(path, kind, format) }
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
                path: self.path.to_owned(),
                found: Box::new(found),
                expected: Box::new(*identity),
            });
        }
        Ok(Some(stage))
    }

    /// Creates it if it is missing, and locks it for this node. Also returns how far its store is created.
    pub(crate) fn lock(
        &self,
        identity: &Identity,
    ) -> Result<(DirectoryLock, Option<Stage>), OpenError> {
        // Before the lock is acquired, because that writes to the directory.
        self.check_owner(identity)?;
        data_directory::create(self.path)?;
        let lock = DirectoryLock::acquire(self.path)?;
        Ok((lock, self.check_owner(identity)?))
    }

    /// Completes the removals of an earlier process: on a full disk the log needs their space to open. The
    /// directory must be locked.
    pub(crate) fn removals(&self) -> Result<Removals, DirectoryError> {
        let path = self.path.to_owned();
        Removals::open_and_wait(self.path).map_err(|source| DirectoryError::Io {
            action: "clean up",
            path,
            source,
        })
    }

    /// Opens the log in it as its owner, and changes it. Never creates a log.
    pub(crate) fn change_log<S, T>(
        &self,
        open: impl FnOnce(Identity) -> Result<S, OpenError>,
        change: impl FnOnce(S) -> Result<T, StoreError>,
    ) -> Result<T, OpenError> {
        let path = self.path.to_owned();
        let Some(identity) = self.owner()? else {
            return Err(OpenError::Damaged { path, detail: "it contains no log".to_owned() });
        };
        change(open(identity)?).map_err(|source| OpenError::Store { path, source })
    }
}
