//! A captured state: a checkpoint of the database, which is read on another thread.

use std::fmt;
use std::path::Path;

use raft_core::ports::{SnapshotSource, StorageFailure};
use rocksdb::{BlockBasedOptions, Cache, ColumnFamilyDescriptor, Options};
use rustix::process::{Resource, getrlimit};

use super::format::{Counts, Header, Section, kind_of};
use super::history::{self, CapturedVersions, Place};
use super::records::Records;
use super::writer::Writer;
use crate::error::ReadError;
use crate::format::engine::{ColumnFamily, Db};
use crate::format::layout::{STATE_KEY, State};
use crate::format::record_keys;
use crate::format::record_keys::{CHANGES, TABLES};
use crate::storage::{
    Caching, Damage, Database, Family, OwnedDirectory, ReadAhead, Values, tuning,
};

/// Memory for blocks of the checkpoint. Only the indexes of values are read more than once.
const BLOCK_CACHE_BYTES: usize = 4 << 20;
/// The values of a frame may be in any of their files.
/// It takes a sixteenth of what the process may open, within these bounds.
const OPEN_FILES: (i32, i32) = (64, 1024);
const VERIFIED_BYTES: usize = 512 << 10;

/// A checkpoint of the database, read in the order of the format. Its memory is bounded by two
/// frames. The checkpoint shares its table files with the database, and is removed when this is
/// dropped.
///
/// Between two reads it keeps a key, not an iterator: an iterator would borrow the database.
pub(crate) struct CapturedState {
    header: Header,
    /// Whether it has the column family of values.
    has_values: bool,
    reads_values: bool,
    read_ahead: ReadAhead,
    /// That of the captured database.
    damage: Damage,
    position: Position,
    writer: Writer,
    counts: Counts,
    /// Encoded, and read up to `taken`.
    encoded: Vec<u8>,
    taken: usize,
    /// Opened by the first read. Fields drop in the order of their declaration: it is closed before
    /// its directory is removed.
    checkpoint: Option<Db>,
    directory: OwnedDirectory,
}

/// What is encoded next.
#[derive(Clone, PartialEq, Eq, Debug)]
enum Position {
    Header,
    /// Versions from this place on.
    Versions(Place),
    /// Records of a later section whose keys are at or above this one.
    Records(Section, Vec<u8>),
    End,
    Nothing,
}

impl fmt::Debug for CapturedState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CapturedState")
            .field("header", &self.header)
            .field("position", &self.position)
            .finish_non_exhaustive()
    }
}

impl CapturedState {
    /// Creates a checkpoint of the database in `directory`, which does not exist. No write may be
    /// in progress. The write buffers are flushed, so on return all writes are durable.
    pub(crate) fn new(
        database: &Database,
        directory: OwnedDirectory,
        header: Header,
    ) -> Result<Self, ReadError> {
        database.checkpoint(directory.path())?;
        Ok(Self {
            has_values: database.value_numbers().is_enabled(),
            reads_values: true,
            read_ahead: ReadAhead::default(),
            damage: database.damage().clone(),
            header,
            position: Position::Header,
            writer: Writer::default(),
            counts: Counts::default(),
            encoded: Vec::new(),
            taken: 0,
            checkpoint: None,
            directory,
        })
    }

    pub(super) const fn header(&self) -> &Header {
        &self.header
    }

    /// The directory of the checkpoint.
    pub(super) fn directory(&self) -> &Path {
        self.directory.path()
    }

    /// For a caller that only verifies the records: values that are apart from their keys are read as empty. Returns the
    /// column families that are left to [verify](Self::verify_from). The default one has records that no section contains.
    pub(super) fn skip_values(&mut self) -> Vec<&'static str> {
        self.reads_values = false;
        ["default"].into_iter().chain(self.has_values.then(|| Family::Values.name())).collect()
    }

    /// Reads some records of a column family from this key on. Returns the key after them. The header has been read.
    pub(super) fn verify_from(
        &self,
        name: &str,
        from: &[u8],
    ) -> Result<Option<Vec<u8>>, ReadError> {
        let (checkpoint, _) = self.family(Family::Sessions);
        let family = checkpoint.cf_handle(name).expect("it was opened with the checkpoint");
        let (mut disk, mut bytes) =
            (checkpoint.raw_iterator_cf_opt(&family, history::uncached()), 0);
        disk.seek(from);
        while let Some((key, value)) = disk.item() {
            if bytes >= VERIFIED_BYTES {
                return Ok(Some(key.to_vec()));
            }
            bytes += key.len() + value.len();
            disk.next();
        }
        history::check(&disk).map(|()| None).inspect_err(|error| self.damage.note(error))
    }

    /// Encodes the next piece, unless the state is at its end.
    fn encode_next(&mut self) -> Result<(), ReadError> {
        self.encoded.clear();
        self.taken = 0;
        match &self.position {
            Position::Header => {
                let checkpoint = open(&self.directory, self.has_values)?;
                check_state(&checkpoint, &self.header.state)?;
                self.checkpoint = Some(checkpoint);
                self.writer.header(&self.header, &mut self.encoded);
                self.position = Position::Versions(Place::START);
            }
            Position::Versions(next) => {
                let (mut records, position) = self.versions(next)?;
                let db = self.checkpoint.as_ref().expect("the header opens the checkpoint");
                records
                    .read_values(Values { db, caching: Caching::Fills }, &mut self.read_ahead)?;
                self.encode_frame(&records);
                self.position = position;
            }
            Position::Records(section, from) => {
                let (records, position) = self.records(*section, from)?;
                self.encode_frame(&records);
                self.position = position;
            }
            Position::End => {
                self.writer.end(&self.counts[..self.header.sections()], &mut self.encoded);
                self.position = Position::Nothing;
            }
            Position::Nothing => {}
        }
        Ok(())
    }

    /// The versions of the next frame, whose large values are not read yet, and the position after them.
    fn versions(&self, next: &Place) -> Result<(Records, Position), ReadError> {
        let (checkpoint, family) = self.family(Family::Versions);
        let compact_revision = self.header.state.compact_revision;
        let history =
            CapturedVersions::new(checkpoint, &family, compact_revision, self.reads_values);
        let mut records = Records::new(Section::Versions);
        let position = match history.append(next, &mut records)? {
            Some(next) => Position::Versions(next),
            None => Position::Records(Section::Sessions, Vec::new()),
        };
        Ok((records, position))
    }

    /// The records of the next frame of a section other than the versions, and the position after them.
    fn records(&self, section: Section, from: &[u8]) -> Result<(Records, Position), ReadError> {
        let (checkpoint, sessions) = self.family(Family::Sessions);
        let mut options = history::uncached();
        let (mut disk, next) = match section {
            Section::Versions | Section::Sessions => {
                let first = record_keys::change(self.header.state.compact_revision, 0).to_vec();
                let next =
                    self.header.is_upgraded.then_some(Position::Records(Section::Changes, first));
                (checkpoint.raw_iterator_cf_opt(&sessions, options), next)
            }
            Section::Changes => {
                options.set_iterate_upper_bound(CHANGES[1]);
                let next = Position::Records(Section::Tables, TABLES[0].to_vec());
                (checkpoint.raw_iterator_opt(options), Some(next))
            }
            Section::Tables => {
                options.set_iterate_upper_bound(TABLES[1]);
                (checkpoint.raw_iterator_opt(options), None)
            }
        };
        disk.seek(from);
        let (mut records, mut position) = (Records::new(section), next.unwrap_or(Position::End));
        while let Some((key, value)) = disk.item() {
            if records.is_full() {
                position = Position::Records(section, key.to_vec());
                break;
            }
            records.append(key, value)?;
            disk.next();
        }
        history::check(&disk)?;
        Ok((records, position))
    }

    fn encode_frame(&mut self, records: &Records) {
        if records.count > 0 {
            let kind = kind_of(records.section);
            self.counts[usize::from(kind) - 1] += records.count;
            self.writer.frame(kind, &records.bytes, &mut self.encoded);
        }
    }

    fn family(&self, family: Family) -> (&Db, ColumnFamily<'_>) {
        let checkpoint = self.checkpoint.as_ref().expect("the header opens the checkpoint");
        let handle = checkpoint.cf_handle(family.name());
        (checkpoint, handle.expect("every column family was opened with the checkpoint"))
    }
}

impl SnapshotSource for CapturedState {
    /// The table files have little more than the records.
    fn size_estimate(&self) -> Option<u64> {
        let files = std::fs::read_dir(self.directory.path()).ok()?.flatten();
        let tables = files.filter(|file| file.path().extension().is_some_and(|it| it == "sst"));
        Some(tables.filter_map(|file| Some(file.metadata().ok()?.len())).sum())
    }

    fn read(&mut self, buffer: &mut [u8]) -> Result<usize, StorageFailure> {
        while self.taken == self.encoded.len() && self.position != Position::Nothing {
            self.encode_next()
                .inspect_err(|error| self.damage.note(error))
                .map_err(|error| StorageFailure { reason: error.to_string() })?;
        }
        let encoded = &self.encoded[self.taken..];
        let length = encoded.len().min(buffer.len());
        buffer[..length].copy_from_slice(&encoded[..length]);
        self.taken += length;
        Ok(length)
    }
}

fn open(directory: &OwnedDirectory, has_values: bool) -> Result<Db, ReadError> {
    let mut options = Options::default();
    let files = getrlimit(Resource::Nofile).current.and_then(|it| i32::try_from(it / 16).ok());
    options.set_max_open_files(files.unwrap_or(i32::MAX).clamp(OPEN_FILES.0, OPEN_FILES.1));
    options.set_max_file_opening_threads(1);
    // Otherwise the kernel does not read ahead.
    options.set_advise_random_on_open(false);
    let mut table = BlockBasedOptions::default();
    table.set_block_cache(&Cache::new_lru_cache(BLOCK_CACHE_BYTES));
    table.set_cache_index_and_filter_blocks(true);
    let families = [
        ("default", Options::default()),
        (Family::Versions.name(), tuning::versions_options()),
        (Family::Sessions.name(), Options::default()),
    ];
    let values = has_values.then(|| (Family::Values.name(), Options::default()));
    let families = families.into_iter().chain(values).map(|(name, mut options)| {
        options.set_block_based_table_factory(&table);
        ColumnFamilyDescriptor::new(name, options)
    });
    Db::open_cf_descriptors_read_only(&options, directory.path(), families, false).map_err(
        |source| {
            let operation = "opening a checkpoint";
            // RocksDB calls a missing file corruption. The database has links of its own, and has lost nothing.
            if source.as_ref().contains("No such file or directory") {
                return ReadError::Io { operation, source };
            }
            ReadError::io(operation, source)
        },
    )
}

/// The state record is of the captured entry, so all other records are.
fn check_state(checkpoint: &Db, expected: &State) -> Result<(), ReadError> {
    let record = checkpoint
        .get_pinned(STATE_KEY)
        .map_err(|source| ReadError::io("reading the state record of a checkpoint", source))?;
    let found = record.map_or_else(|| Ok(State::default()), |record| State::decode(&record))?;
    if found == *expected {
        return Ok(());
    }
    let detail = format!(
        "a checkpoint (entry {}, revision {}) differs from the captured state (entry {}, revision {})",
        found.applied, found.revision, expected.applied, expected.revision
    );
    Err(ReadError::Corrupt { detail })
}
