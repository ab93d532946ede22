//! What a crash in the middle of a write leaves at the end of the database's files.
//!
//! The system may have written any part. Of such a part RocksDB ignores what ends too early, and takes
//! everything else for damage: the node could not start after a power failure. RocksDB also takes a record
//! with a damaged length for one that ends too early if no whole block follows, and ignores the synced
//! records after it. So the end of a file is examined before RocksDB reads it. An incomplete record is
//! removed if it is the last one. If later ones follow it, it was synced, and the file is damaged.
//!
//! The manifest gets several records with one sync, so there later ones may follow an incomplete one. They are removed
//! with it if they are few and a sector before them is unwritten. The owner of the database has to detect the loss of
//! synced records at the end, as it has to for a manifest that is too short.
//!
//! Two files are appended to: the newest write-ahead log and the manifest. Both have this format (numbers
//! little-endian):
//! ```text
//! file   = block of 32 KiB *, shorter block
//! block  = part *, zeros (fewer than the bytes of a header)
//! part   = crc: u32 of (kind, payload), payload length: u16, kind: u8, payload
//! kind   = 1 a whole record | 2 its first part | 3 a middle one | 4 the last one
//! ```

use std::fs::{self, File, OpenOptions};
use std::io::{self, Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};

use crate::data_directory::shown;
use crate::error::OpenError;

const BLOCK_BYTES: usize = 32 << 10;
const HEADER_BYTES: usize = 7;
/// What a disk writes as a whole.
const SECTOR_BYTES: usize = 512;
/// The most that is cut from a manifest if intact records are part of it. It covers the records of a few flushes. Damage
/// further from the end is refused: RocksDB would open an old state, and delete the newer table files.
const MANIFEST_WRITE_BYTES_MAX: usize = 4 << 10;

/// How many records a file gets with one sync.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum RecordsPerSync {
    One,
    Several,
}

/// Removes what a crash in the middle of a write has left at the end of the files of a database. RocksDB would take it
/// for damage, and not open the database. No process may use the database meanwhile.
///
/// # Errors
/// A file cannot be read or shortened, or a synced record of the write-ahead log is damaged.
pub fn remove_incomplete_writes(database: &Path) -> Result<(), OpenError> {
    let log = newest_log(database).map_err(failed("read", database))?;
    if let Some(path) = log
        && let Some(at) = remove_last(&path, RecordsPerSync::One)?
    {
        let detail = format!("the record at byte {at} does not verify, and later ones follow it");
        return Err(OpenError::Damaged { path: shown(&path), detail });
    }
    // Its name is in this file. Without it the opening fails.
    let Ok(name) = fs::read_to_string(database.join("CURRENT")) else { return Ok(()) };
    let manifest = database.join(name.trim_end());
    // The files may be those of another node. RocksDB refuses any other name.
    let number = name.trim_end().strip_prefix("MANIFEST-");
    if number.is_some_and(|number| number.parse::<u64>().is_ok()) && manifest.is_file() {
        // RocksDB reports other damage.
        remove_last(&manifest, RecordsPerSync::Several)?;
    }
    Ok(())
}

/// Removes the last write to a file if it is incomplete. Returns where a record does not verify that is not of the
/// last one.
fn remove_last(path: &Path, records: RecordsPerSync) -> Result<Option<u64>, OpenError> {
    let open = || OpenOptions::new().read(true).write(true).open(path);
    let mut file = open().map_err(failed("open", path))?;
    match end_of(&mut file, records).map_err(failed("read", path))? {
        End::Complete | End::Unknown => Ok(None),
        End::Damaged(at) => Ok(Some(at)),
        End::Incomplete(at) => {
            tracing::info!(path = %shown(path).display(), at, "removing an incomplete write");
            let removed = file.set_len(at).and_then(|()| file.sync_all());
            removed.map(|()| None).map_err(failed("shorten", path))
        }
    }
}

/// The newest write-ahead log with content.
pub(super) fn newest_log(database: &Path) -> io::Result<Option<PathBuf>> {
    let mut newest = None;
    for entry in fs::read_dir(database)? {
        let entry = entry?;
        let path = entry.path();
        let number = path.file_stem().and_then(|name| name.to_str()?.parse::<u64>().ok());
        let is_log = path.extension().is_some_and(|extension| extension == "log");
        if is_log && entry.metadata()?.len() > 0 {
            newest = newest.max(number.map(|number| (number, path)));
        }
    }
    Ok(newest.map(|(_, path)| path))
}

/// How a file ends.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum End {
    Complete,
    /// With a part of the record that begins at this byte.
    Incomplete(u64),
    /// The record at this byte does not verify, and later ones follow it.
    Damaged(u64),
    /// With parts that this release does not know: RocksDB has to decide.
    Unknown,
}

fn end_of(file: &mut File, records: RecordsPerSync) -> io::Result<End> {
    let mut block = Vec::with_capacity(BLOCK_BYTES);
    // Where the block begins in the file, and the record that is not complete yet.
    let (mut block_at, mut record_at) = (0, None);
    loop {
        block.clear();
        Read::take(&mut *file, BLOCK_BYTES as u64).read_to_end(&mut block)?;
        let mut at = 0;
        while at < block.len() && BLOCK_BYTES - at >= HEADER_BYTES {
            let part = Part::at(&block[at..]);
            let begin = record_at.unwrap_or(block_at + at as u64);
            record_at = match part.map(|part| (part.kind, record_at)) {
                Some((Kind::Whole, None) | (Kind::Last, Some(_))) => None,
                Some((Kind::First, None) | (Kind::Middle, Some(_))) => Some(begin),
                Some((Kind::Other, _)) => return Ok(End::Unknown),
                Some(_) | None => return after_damage(file, begin, records),
            };
            at += part.map_or(0, |part| part.len_bytes);
        }
        if block.len() < BLOCK_BYTES {
            return Ok(record_at.map_or(End::Complete, End::Incomplete));
        }
        block_at += BLOCK_BYTES as u64;
    }
}

/// Whether a record that does not verify is of the last write.
fn after_damage(file: &mut File, record_at: u64, records: RecordsPerSync) -> io::Result<End> {
    let block_at = record_at / BLOCK_BYTES as u64 * BLOCK_BYTES as u64;
    file.seek(SeekFrom::Start(block_at))?;
    let mut rest = Vec::new();
    file.read_to_end(&mut rest)?;
    let begins_record = |at: &usize| {
        let block_end = (at + 1).next_multiple_of(BLOCK_BYTES).min(rest.len());
        Part::at(&rest[*at..block_end])
            .is_some_and(|part| matches!(part.kind, Kind::Whole | Kind::First))
    };
    let begin = usize::try_from(record_at - block_at).expect("it is within a block");
    let is_last = (begin + 1..rest.len()).find(begins_record).is_none_or(|next| {
        records == RecordsPerSync::Several
            && rest.len() - begin <= MANIFEST_WRITE_BYTES_MAX
            && has_unwritten_sector(&rest[..next], begin)
    });
    Ok(if is_last { End::Incomplete(record_at) } else { End::Damaged(record_at) })
}

/// Whether one of these sectors has only zeros after `from`, where the file may have ended before.
fn has_unwritten_sector(sectors: &[u8], from: usize) -> bool {
    let ends = (from + 1).next_multiple_of(SECTOR_BYTES)..=sectors.len();
    ends.step_by(SECTOR_BYTES)
        .any(|end| sectors[from.max(end - SECTOR_BYTES)..end].iter().all(|&byte| byte == 0))
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Kind {
    Whole,
    First,
    Middle,
    Last,
    Other,
}

/// A part of a record, with a verified checksum.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Part {
    kind: Kind,
    len_bytes: usize,
}

impl Part {
    /// The part at the beginning of the rest of a block; `None` if there is no intact one.
    fn at(rest: &[u8]) -> Option<Self> {
        let &[a, b, c, d, length_low, length_high, kind] = rest.first_chunk::<HEADER_BYTES>()?;
        let len_bytes = HEADER_BYTES + usize::from(u16::from_le_bytes([length_low, length_high]));
        let kind = match kind {
            // What is preallocated reads as zeros.
            0 => return None,
            1 => Kind::Whole,
            2 => Kind::First,
            3 => Kind::Middle,
            4 => Kind::Last,
            _ => Kind::Other,
        };
        let crc = crc32c::crc32c(rest.get(HEADER_BYTES - 1..len_bytes)?);
        // RocksDB stores checksums in this form, because payloads contain checksums, too.
        let masked = crc.rotate_right(15).wrapping_add(0xa282_ead8);
        (masked == u32::from_le_bytes([a, b, c, d])).then_some(Self { kind, len_bytes })
    }
}

fn failed(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> OpenError + use<> {
    let path = path.to_owned();
    move |source| OpenError::Io { action, path: shown(&path), source }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The length of a file with records of 256 bytes after these of its bytes were lost; `None` if it is damaged.
    fn length_without(
        lost: std::ops::Range<usize>,
        count: usize,
        records: RecordsPerSync,
    ) -> Option<u64> {
        let crc = crc32c::crc32c(&[1; 250]).rotate_right(15).wrapping_add(0xa282_ead8);
        let mut bytes = [&crc.to_le_bytes()[..], &[249, 0], &[1; 250]].concat().repeat(count);
        bytes[lost].fill(0);
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(&file, bytes).unwrap();
        let damage = remove_last(file.path(), records).unwrap();
        damage.is_none().then(|| fs::metadata(&file).unwrap().len())
    }

    /// A disk may write the later sector of a write first.
    #[test]
    fn records_after_an_unwritten_sector_are_removed_only_from_the_end_of_a_manifest() {
        use RecordsPerSync::{One, Several};
        for lost in [BLOCK_BYTES - 256..BLOCK_BYTES, BLOCK_BYTES - 1024..BLOCK_BYTES - 512] {
            assert_eq!(length_without(lost.clone(), 130, Several), Some(lost.start as u64));
            assert_eq!(length_without(lost.clone(), 130, One), None);
            assert_eq!(length_without(lost.clone(), 146, Several), None, "not the last write");
            assert_eq!(
                length_without(lost.start + 9..lost.end, 130, Several),
                None,
                "it was written"
            );
        }
    }

    /// A database that is restored from files has the `CURRENT` of another node.
    #[test]
    fn only_a_manifest_is_shortened() {
        let directory = tempfile::tempdir().unwrap();
        for (name, length) in [("MANIFEST-000007", 0), ("IDENTITY", 3), ("MANIFEST-1.sst", 3)] {
            fs::write(directory.path().join(name), "cut").unwrap();
            fs::write(directory.path().join("CURRENT"), format!("{name}\n")).unwrap();
            remove_incomplete_writes(directory.path()).unwrap();
            assert_eq!(fs::read(directory.path().join(name)).unwrap().len(), length, "{name}");
        }
    }
}
