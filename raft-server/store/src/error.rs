//! Failures of the storage below the store, and why an operation is not applied.

use std::path::PathBuf;

use raft_core::Identity;
use raft_server_protocol::commands::StoreRefusal;
use raft_storage::data_directory::shown_in;

use crate::etcd_types::{Code, Error};
use crate::format::layout::DamagedRecord;

/// Why the store could not be read.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ReadError {
    /// The disk or the database failed.
    #[error("{operation} failed in the key-value store: {}", shown_in(source.as_ref()))]
    Io {
        /// The operation that failed.
        operation: &'static str,
        /// The error of the database.
        source: rocksdb::Error,
    },
    /// A record does not have the form that it was written in.
    #[error(
        "the key-value store is damaged: {detail}; move the data directory away without deleting it, and \
         replace the node"
    )]
    Corrupt {
        /// Which record.
        detail: String,
    },
}

impl ReadError {
    pub(crate) fn io(operation: &'static str, source: rocksdb::Error) -> Self {
        if source.kind() == rocksdb::ErrorKind::Corruption {
            let detail = format!("{operation} failed: {}", shown_in(source.as_ref()));
            return Self::Corrupt { detail };
        }
        Self::Io { operation, source }
    }

    /// Whether RocksDB has found a file damaged. A malformed record may be the same on all members.
    pub(crate) fn is_of_damaged_file(&self) -> bool {
        matches!(self, Self::Corrupt { detail } if detail.contains(" failed: Corruption: "))
    }
}

impl From<DamagedRecord> for ReadError {
    fn from(damaged: DamagedRecord) -> Self {
        Self::Corrupt { detail: damaged.to_string() }
    }
}

/// Why an operation of a command, or a read, has no result.
#[derive(Debug)]
pub(crate) enum OperationError {
    /// The store refuses it, on every node alike.
    Refused(StoreRefusal),
    /// The storage of this node failed: the command is not applied here.
    Failed(ReadError),
}

impl From<StoreRefusal> for OperationError {
    fn from(refusal: StoreRefusal) -> Self {
        Self::Refused(refusal)
    }
}

impl From<ReadError> for OperationError {
    fn from(error: ReadError) -> Self {
        Self::Failed(error)
    }
}

impl From<DamagedRecord> for OperationError {
    fn from(damaged: DamagedRecord) -> Self {
        Self::Failed(damaged.into())
    }
}

/// As `OperationError`, for the operations of etcd's API.
#[derive(Debug)]
pub enum CallError {
    /// The request is refused, with an error of etcd's API.
    Refused(Error),
    /// The store could not be read.
    Failed(ReadError),
}

impl From<Error> for CallError {
    fn from(error: Error) -> Self {
        Self::Refused(error)
    }
}

impl From<ReadError> for CallError {
    fn from(error: ReadError) -> Self {
        Self::Failed(error)
    }
}

impl From<StoreRefusal> for CallError {
    fn from(refusal: StoreRefusal) -> Self {
        Self::Refused(match refusal {
            StoreRefusal::Compacted { .. } => Error::COMPACTED,
            StoreRefusal::FutureRevision { .. } => Error::FUTURE_REVISION,
            StoreRefusal::TooLarge { .. } | StoreRefusal::TooManyKeys { .. } => {
                Error::new(Code::ResourceExhausted, refusal.to_string())
            }
            StoreRefusal::Malformed
            | StoreRefusal::SessionStale { .. }
            | StoreRefusal::SessionExpired => {
                Error::new(Code::InvalidArgument, refusal.to_string())
            }
        })
    }
}

impl From<OperationError> for CallError {
    fn from(error: OperationError) -> Self {
        match error {
            OperationError::Refused(refusal) => refusal.into(),
            OperationError::Failed(error) => error.into(),
        }
    }
}

impl From<CallError> for Error {
    fn from(error: CallError) -> Self {
        match error {
            CallError::Refused(error) => error,
            CallError::Failed(error) => Self::unavailable(&error),
        }
    }
}

/// Why the store could not be opened. Existing data was not changed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum OpenError {
    /// A file or directory could not be read or created.
    #[error("cannot {operation} {path}: {source}")]
    File {
        /// The operation that failed.
        operation: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// The error of the operating system.
        source: std::io::Error,
    },
    /// Another process has the store open.
    #[error(
        "{path} is in use by another process: stop that one, or give this node its own directory"
    )]
    Locked {
        /// The lock file, or the directory of the database.
        path: PathBuf,
    },
    /// Another release wrote it.
    #[error(
        "{path} has format {found}, but this release supports format {supported}: start the release \
         that wrote it, or replace this node by one with another data directory"
    )]
    OtherFormat {
        /// The identity file.
        path: PathBuf,
        /// The format that was found.
        found: u32,
        /// The format that this release supports.
        supported: u32,
    },
    /// The data belongs to another node.
    #[error(
        "{path} holds the data of {}, but this node is {}: correct the node's id or its data \
         directory", describe(.found), describe(.expected)
    )]
    OtherIdentity {
        /// The identity file.
        path: PathBuf,
        /// The node that wrote the data.
        found: Identity,
        /// The node that opens it.
        expected: Identity,
    },
    /// The identity file, or the file that names the database, does not have the form that it was
    /// written in, or the database that it names is missing.
    #[error(
        "{path} is damaged: {detail}; move the data directory away without deleting it, and replace the \
         node"
    )]
    DamagedIdentity {
        /// The file.
        path: PathBuf,
        /// What is damaged.
        detail: String,
    },
    /// What a crash left in the files of the database cannot be removed.
    #[error(transparent)]
    Files(#[from] raft_storage::OpenError),
    /// The database could not be opened.
    #[error("opening the database {path} failed: {}", shown_in(source.as_ref()))]
    Database {
        /// Its directory.
        path: PathBuf,
        /// The error of the database.
        source: rocksdb::Error,
    },
    /// The database opened but could not be read.
    #[error("reading the database {path} failed")]
    Read {
        /// Its directory.
        path: PathBuf,
        /// The read that failed.
        source: ReadError,
    },
    /// A thread could not be started.
    #[error("starting the thread that frees compacted data failed")]
    Thread(#[source] std::io::Error),
}

fn describe(identity: &Identity) -> String {
    format!(
        "node {} (incarnation {}) of group {} in cluster {}",
        identity.node, identity.incarnation, identity.group, identity.cluster
    )
}
