//! Builds a database from a captured state.

mod table_files;
mod values;

use bytes::Bytes;
use raft_core::ports::SnapshotSource;
use raft_core::{Identity, LogId};
use raft_server_protocol::commands::Revision;
use raft_storage::file_set;
use rocksdb::WriteBatch;

use self::table_files::TableFiles;
use super::error::RestoreError;
use super::files::Peeked;
use super::format::{Header, Section};
use super::reader::Reader;
use super::version_key;
use crate::etcd_types::store::Changes;
use crate::format::floor::RevisionFloor;
use crate::format::layout::{DamagedRecord, SessionRecord, State, VERSIONS, Version};
use crate::format::{layout, record_keys};
use crate::options::KvOptions;
use crate::storage::{Database, Family, OwnedDirectory, session_index};
use crate::tables::table_set;
use crate::tables::table_set::Tables;

/// Where a captured state may come from.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Origin {
    /// The cluster and group of this node.
    SameCluster,
    /// Any cluster: the state is the beginning of a new one.
    AnyCluster {
        /// The revisions between the last one of the state and the first one of the new cluster.
        skipped_revisions: u64,
    },
}

impl Origin {
    /// The state with which the new store begins. The skipped revisions may have been written after the state was
    /// captured: a read of one would show something else.
    fn first(self, captured: State) -> Result<State, RestoreError> {
        let skipped = match self {
            Self::SameCluster | Self::AnyCluster { skipped_revisions: 0 } => return Ok(captured),
            Self::AnyCluster { skipped_revisions } => skipped_revisions,
        };
        // A saved cluster may be above the highest floor already.
        let revision_max = RevisionFloor::MAX.max(captured.revision.next().get()).min(REVISION_MAX);
        let revision =
            captured.revision.get().checked_add(skipped).filter(|it| *it <= revision_max);
        let revision = Revision(revision.ok_or(RestoreError::NoRevisions { skipped })?);
        Ok(State { revision, compact_revision: revision, ..captured })
    }
}

/// The highest revision that a restore may begin with.
const REVISION_MAX: u64 = u64::MAX / 2;

/// Builds a database in a directory that does not exist yet. The captured state must be of the
/// permitted origin, and of the entry `applied`. On return the database is durable.
///
/// After an error the directory is removed.
pub(crate) fn restore(
    source: &mut dyn SnapshotSource,
    (identity, origin): (&Identity, Origin),
    applied: LogId,
    directory: OwnedDirectory,
    options: &KvOptions,
    keeps_values_apart: bool,
) -> Result<(Database, State), RestoreError> {
    let mut source = Peeked::new(source)?;
    // A backup is never files, and a new cluster changes the state record.
    if origin == Origin::SameCluster && file_set::is_file_set(&source.beginning) {
        let label = file_set::restore(&mut source, directory.path())?;
        let header = checked_header(&label, identity, applied)?;
        let (database, state) = Database::open(directory, options)?;
        return if state == header.state {
            Ok((database, state))
        } else {
            Err(RestoreError::OtherFiles)
        };
    }
    let mut reader = Reader::new(&mut source);
    let header = reader.header()?;
    check(&header, (identity, origin), applied)?;
    let (database, _) = Database::open(directory, options)?;
    if keeps_values_apart {
        database.add_values()?;
    }
    restore_records(&database, &mut reader)?;
    let mut batch = WriteBatch::default();
    session_index::put_state(&mut batch, &header.state);
    database.write_restored(batch)?;
    let state = origin.first(header.state)?;
    database.finish_restore(state)?;
    Ok((database, state))
}

/// Checks the header at the beginning of a state that another node of the cluster has captured at the entry
/// `applied`.
pub(crate) fn check_beginning(
    beginning: &[u8],
    identity: &Identity,
    applied: LogId,
) -> Result<(), RestoreError> {
    let is_files = file_set::is_file_set(beginning);
    let header = if is_files { file_set::label(beginning)? } else { beginning };
    checked_header(header, identity, applied).map(drop)
}

fn checked_header(
    bytes: &[u8],
    identity: &Identity,
    applied: LogId,
) -> Result<Header, RestoreError> {
    let header = Reader::new(&mut Bytes::copy_from_slice(bytes)).header()?;
    check(&header, (identity, Origin::SameCluster), applied)?;
    Ok(header)
}

fn check(
    header: &Header,
    (identity, origin): (&Identity, Origin),
    applied: LogId,
) -> Result<(), RestoreError> {
    let is_same = (header.cluster, header.group) == (identity.cluster, identity.group);
    if origin == Origin::SameCluster && !is_same {
        return Err(RestoreError::OtherCluster {
            found_cluster: header.cluster,
            found_group: header.group,
            cluster: identity.cluster,
            group: identity.group,
        });
    }
    if header.state.applied != applied {
        return Err(RestoreError::OtherEntry { found: header.state.applied, expected: applied });
    }
    Ok(())
}

/// Writes the versions to table files, and then the other records to the database.
fn restore_records(database: &Database, reader: &mut Reader<'_>) -> Result<(), RestoreError> {
    let options = table_files::options();
    let mut files = TableFiles::new(database, &options)?;
    while restore_frame(database, &mut files, reader)? {
        files.sync_part().map_err(RestoreError::Sync)?;
    }
    Ok(files.finish()?)
}

/// Writes the records of the next frame. Returns whether there was one.
fn restore_frame(
    database: &Database,
    files: &mut TableFiles<'_>,
    reader: &mut Reader<'_>,
) -> Result<bool, RestoreError> {
    let mut batch = WriteBatch::default();
    let mut failure = None;
    let exists = reader.frame(&mut |section, key, value| match check_record(section, key, value)
        .map_err(|damaged| damaged.to_string())?
    {
        Some((key, at)) => files.add(key, at, value).map_err(|error| {
            let reason = error.to_string();
            failure = Some(error);
            reason
        }),
        None if section != Section::Sessions => {
            batch.put(key, value);
            Ok(())
        }
        None => {
            let id = layout::decode_session_key(key).map_err(|damaged| damaged.to_string())?;
            batch.put_cf(&database.family(Family::Sessions), key, value);
            session_index::put(&mut batch, id, value);
            Ok(())
        }
    });
    // The record is not damaged if the database cannot take it.
    if let Some(error) = failure {
        return Err(error.into());
    }
    let exists = exists?;
    database.write_restored(batch)?;
    Ok(exists)
}

/// Checks that a record decodes: a read of it may not fail later. Returns the user's key and the
/// revision of a version.
pub(super) fn check_record(
    section: Section,
    key: &[u8],
    value: &[u8],
) -> Result<Option<(Vec<u8>, Revision)>, DamagedRecord> {
    match section {
        Section::Versions => {
            let (key, at) = version_key::decode(key)?;
            let version = (!value.is_empty()).then(|| Version::decode(value)).transpose()?;
            if version.is_some_and(|it| it.modified != at || it.value.reference().is_some()) {
                return Err(DamagedRecord { family: VERSIONS, bytes: value.len() });
            }
            Ok(Some((key, at)))
        }
        Section::Changes => {
            record_keys::revision_of_change(key)?;
            table_set::decode::<Changes>(value).map(|_| None)
        }
        Section::Tables => Tables::default().add_record(key, value).map(|()| None),
        Section::Sessions => {
            layout::decode_session_key(key)?;
            SessionRecord::decode(value)?;
            Ok(None)
        }
    }
}
