//! The identity file and the lock of the key-value store's directory.

use std::path::{Path, PathBuf};

use raft_core::Identity;
use raft_storage::data_directory::{
    DirectoryError, DirectoryLock, HeldDirectory, IdentityFile, Stage, make_private, shown,
};

use crate::error::OpenError;

/// The first word of the identity file.
const KIND: &str = "raft-kv";
/// The layout of a store that keeps large values apart.
pub(crate) const FORMAT: u32 = 5;
/// The layout of any other upgraded store.
pub(crate) const UPGRADED_FORMAT: u32 = 4;
/// The layout until then, which release 0.1.0 reads.
const FIRST_FORMAT: u32 = 3;
/// The directory of the first database.
pub(crate) const FIRST_DATABASE: &str = "db";
/// The file that names the directory of the database after the first restore.
pub(crate) const POINTER_FILE: &str = "DATABASE";

/// Locks a directory, and checks that it belongs to this node and has the supported format. An empty
/// directory becomes this node's.
///
/// A directory with another identity or format is not changed.
///
/// # Errors
/// When the directory belongs to another node, has another format, is in use, is damaged, or cannot
/// be read or created.
pub(crate) fn claim(
    directory: &HeldDirectory,
    expected: &Identity,
) -> Result<DirectoryLock, OpenError> {
    // Before the lock is acquired, because that writes to the directory.
    check(directory, expected)?;
    let lock = DirectoryLock::acquire_for_store(directory)?;
    if !check(directory, expected)? {
        if [FIRST_DATABASE, POINTER_FILE].iter().any(|name| directory.join(name).exists()) {
            let path = shown(&file(directory).path());
            let detail = "it is missing, but there is a database".to_owned();
            return Err(OpenError::DamagedIdentity { path, detail });
        }
        IdentityFile::new(directory, KIND, FIRST_FORMAT).write(expected, Stage::Ready)?;
    }
    make_private(directory);
    Ok(lock)
}

/// Whether there is an identity file, which must contain the expected identity.
pub(crate) fn check(directory: &Path, expected: &Identity) -> Result<bool, OpenError> {
    let file = file(directory);
    let found = match file.read() {
        Err(DirectoryError::OlderFormat { found: found @ FIRST_FORMAT.., .. }) => {
            IdentityFile::new(directory, KIND, found).read()
        }
        found => found,
    };
    match found? {
        None => Ok(false),
        Some((found, _)) if found == *expected => Ok(true),
        Some((found, _)) => {
            Err(OpenError::OtherIdentity { path: shown(&file.path()), found, expected: *expected })
        }
    }
}

/// Raises the format, before the first record of that format is written: earlier releases would misread it.
pub(crate) fn upgrade(directory: &Path, identity: &Identity, format: u32) -> Result<(), OpenError> {
    let file = IdentityFile::new(directory, KIND, format);
    if !matches!(file.read(), Err(DirectoryError::NewerFormat { .. })) {
        file.write(identity, Stage::Ready)?;
    }
    Ok(())
}

fn file(directory: &Path) -> IdentityFile {
    IdentityFile::new(directory, KIND, FORMAT)
}

impl From<DirectoryError> for OpenError {
    fn from(error: DirectoryError) -> Self {
        match error {
            DirectoryError::Io { action, path, source } => {
                Self::File { operation: action, path, source }
            }
            DirectoryError::Locked { path, pid: _ } => Self::Locked { path },
            DirectoryError::NewerFormat { path, found, supported }
            | DirectoryError::OlderFormat { path, found, supported } => {
                Self::OtherFormat { path, found, supported }
            }
            DirectoryError::Damaged { path, detail } => Self::DamagedIdentity { path, detail },
            other => Self::File {
                operation: "use",
                path: PathBuf::new(),
                source: std::io::Error::other(other),
            },
        }
    }
}
