//! Why a data directory cannot be opened.

use std::io;
use std::path::PathBuf;

use raft_core::Identity;
use raft_core::ports::StoreError;

use crate::data_directory::DirectoryError;
use crate::host_group::HOST_GROUP;

/// What an operator does with damaged data. They may be the last copy of what other members have lost, too.
pub(crate) const DAMAGE_ADVICE: &str =
    "move the data directory away without deleting it, and join as a new incarnation";

/// What an operator does about a full disk. The log may have the only copy of acknowledged entries.
const SPACE_ADVICE: &str = "; enlarge the volume or move other files off it, and start again with the same \
     data directory: its log may have the only copy of recent writes";

/// Why a data directory cannot be opened. The attempt wrote nothing unless the directory was
/// unlocked, of a supported format and of this node.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum OpenError {
    /// An operation on a file failed.
    #[error("cannot {action} {}: {source}{}", path.display(), space_advice(source))]
    Io {
        /// The operation.
        action: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// The error of the operating system.
        source: io::Error,
    },
    /// Another process, or another store of this process, holds the lock.
    #[error(
        "the data directory {} is in use by {}; stop that one first, or use another directory",
        path.parent().unwrap_or(path).display(),
        holder(*pid)
    )]
    Locked {
        /// The lock file.
        path: PathBuf,
        /// The process that holds the lock, if it could be read.
        pid: Option<u32>,
    },
    /// A later release wrote the directory.
    #[error(
        "{} is of format {found}, this release reads up to format {supported}; nothing was \
         changed: run the release that wrote it, or a later one",
        path.display()
    )]
    NewerFormat {
        /// The file that contains it.
        path: PathBuf,
        /// The format of the directory.
        found: u32,
        /// The newest format that this release reads.
        supported: u32,
    },
    /// An earlier release wrote the directory, in a format that this one does not read.
    #[error(
        "{} is of format {found}, which an earlier release wrote; this release reads format \
         {supported} and does not convert it; nothing was changed: run the release that wrote it, \
         or move the directory away without deleting it, and join as a new incarnation",
        path.display()
    )]
    OlderFormat {
        /// The file that contains it.
        path: PathBuf,
        /// The format of the directory.
        found: u32,
        /// The oldest format that this release reads.
        supported: u32,
    },
    /// The directory belongs to another node.
    #[error(
        "{} holds the data of {}, but this is {}; {}",
        path.display(),
        name(found),
        name(expected),
        advice(found, expected)
    )]
    OtherIdentity {
        /// The file that contains it.
        path: PathBuf,
        /// The identity in the directory.
        found: Box<Identity>,
        /// The identity of the caller.
        expected: Box<Identity>,
    },
    /// The content of the directory is not what was written.
    #[error(
        "{} is damaged: {detail}; a vote or an acknowledged entry may be lost, \
         so this node must not continue: move the directory away without deleting it, and join as a \
         new incarnation",
        path.display()
    )]
    Damaged {
        /// The file or directory.
        path: PathBuf,
        /// What is inconsistent.
        detail: String,
    },
    /// The database could not be opened.
    #[error("cannot open the database in {}: {detail}{}", path.display(), space_advice(detail))]
    Database {
        /// Its directory.
        path: PathBuf,
        /// The error of the database.
        detail: String,
    },
    /// The database opened, and one of its records could not be read.
    #[error("cannot read {}", path.display())]
    Store {
        /// The data directory.
        path: PathBuf,
        /// The cause.
        source: StoreError,
    },
}

impl From<DirectoryError> for OpenError {
    fn from(error: DirectoryError) -> Self {
        match error {
            DirectoryError::Io { action, path, source } => Self::Io { action, path, source },
            DirectoryError::Locked { path, pid } => Self::Locked { path, pid },
            DirectoryError::NewerFormat { path, found, supported } => {
                Self::NewerFormat { path, found, supported }
            }
            DirectoryError::OlderFormat { path, found, supported } => {
                Self::OlderFormat { path, found, supported }
            }
            DirectoryError::Damaged { path, detail } => Self::Damaged { path, detail },
        }
    }
}

/// What follows the text of an error: advice if the disk is full, and otherwise nothing. RocksDB passes on the error of the
/// system only as text.
pub(crate) fn space_advice(error: &impl ToString) -> &'static str {
    if error.to_string().contains("No space left") { SPACE_ADVICE } else { "" }
}

fn holder(pid: Option<u32>) -> String {
    pid.map_or_else(|| "another process".to_owned(), |pid| format!("process {pid}"))
}

/// The incarnation comes from the log, so other data with another one may have outlived its log.
fn advice(found: &Identity, expected: &Identity) -> &'static str {
    let is_same_node = Identity { incarnation: expected.incarnation, ..*found } == *expected;
    if found.group == HOST_GROUP && expected.group != HOST_GROUP {
        "a single node cannot use the directory of a host of many groups: use another directory"
    } else if found.group != HOST_GROUP && expected.group == HOST_GROUP {
        "a host of many groups cannot use the directory of a single node: use another directory"
    } else if is_same_node {
        "if the log of this node was lost, move this directory and its other data away without deleting \
         them, and replace the member; otherwise use the directories that belong together"
    } else {
        "use the directory that belongs to this node, or an empty one with a new incarnation"
    }
}

/// An identity as operators write it.
fn name(identity: &Identity) -> String {
    let Identity { cluster, group, node, incarnation } = identity;
    if *group == HOST_GROUP {
        return format!("host {node} (incarnation {incarnation}) of cluster {cluster}");
    }
    format!("node {node} (incarnation {incarnation}) of cluster {cluster}, group {group}")
}
