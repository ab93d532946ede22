//! Why a captured state does not replace the database.

use raft_core::ports::StorageFailure;
use raft_core::{ClusterId, GroupId, LogId};

use crate::error::{OpenError, ReadError};

/// Why a captured state does not replace the database. The database was not changed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum RestoreError {
    #[error("syncing a table file of the restored state failed: {0}")]
    Sync(std::io::Error),
    #[error("reading the captured state failed: {0}")]
    Source(#[from] StorageFailure),
    #[error("this is not a captured state of a key-value store")]
    OtherKind,
    #[error(
        "the captured state has format {found}, but this release supports format {supported}: use \
         the release that wrote it"
    )]
    OtherFormat { found: u32, supported: u32 },
    #[error(
        "the captured state is of group {found_group} in cluster {found_cluster}, but this node is \
         in group {group} of cluster {cluster}"
    )]
    OtherCluster {
        found_cluster: ClusterId,
        found_group: GroupId,
        cluster: ClusterId,
        group: GroupId,
    },
    #[error("the captured state ends at entry {found}, but the snapshot ends at entry {expected}")]
    OtherEntry { found: LogId, expected: LogId },
    #[error("the captured state is truncated after {at} bytes")]
    Truncated { at: u64 },
    #[error("the captured state is damaged before byte {at}: {detail}")]
    Damaged { at: u64, detail: String },
    #[error("the files of the captured state are not of the entry that their label states")]
    OtherFiles,
    #[error("a store that skips {skipped} revisions has none left: skip fewer")]
    NoRevisions { skipped: u64 },
    #[error(transparent)]
    Open(Box<OpenError>),
    #[error(transparent)]
    Database(#[from] ReadError),
}

impl From<OpenError> for RestoreError {
    fn from(error: OpenError) -> Self {
        Self::Open(Box::new(error))
    }
}
