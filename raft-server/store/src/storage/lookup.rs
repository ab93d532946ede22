//! Looks up the version that a key had at a revision.

use raft_server_protocol::commands::Revision;
use rocksdb::{DBPinnableSlice, ErrorKind, ReadOptions};

use super::versions::Written;
use crate::error::ReadError;
use crate::format::engine::{ColumnFamily, Db};
use crate::format::layout;
use crate::format::layout::Version;

/// A version, as its record on disk or in memory.
pub(crate) enum Record<'a> {
    Disk(DBPinnableSlice<'a>),
    Copied(Box<[u8]>),
    Decoded(Version<'a>),
}

impl Record<'_> {
    pub(crate) fn version(&self) -> Result<Version<'_>, ReadError> {
        match self {
            Self::Disk(record) => Ok(Version::decode(record)?),
            Self::Copied(record) => Ok(Version::decode(record)?),
            Self::Decoded(version) => Ok(*version),
        }
    }
}

/// The version of a key as of a revision that is not compacted.
pub(crate) fn version_at<'a>(
    db: &'a Db,
    family: &ColumnFamily<'_>,
    mut options: ReadOptions,
    key: &[u8],
    revision: Revision,
) -> Result<Option<Record<'a>>, ReadError> {
    let failure = |source| ReadError::io("reading a key", source);
    options.set_timestamp(layout::timestamp(revision));
    match db.get_pinned_cf_opt(family, key, &options) {
        Err(error) if error.kind() == ErrorKind::InvalidArgument => {}
        found => return Ok(found.map_err(failure)?.map(Record::Disk)),
    }
    // The horizon of a sweep may be the revision after the compacted one. RocksDB refuses lookups before
    // it, but keeps the last version before it.
    options.set_timestamp(layout::timestamp(revision.next()));
    options.set_iter_start_ts(layout::timestamp(Revision::ZERO));
    options.set_iterate_upper_bound([key, &[0]].concat());
    let mut versions = db.raw_iterator_cf_opt(family, options);
    versions.seek(key);
    while let Some((found, record)) = versions.item() {
        let written = Written::decode(found, record, None)?;
        if written.at <= revision {
            return Ok(written.version.map(|_| Record::Copied(record.into())));
        }
        versions.next();
    }
    versions.status().map(|()| None).map_err(failure)
}
