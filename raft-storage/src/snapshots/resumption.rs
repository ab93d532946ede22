//! Finds where an interrupted reception continues.

use std::fs::{File, OpenOptions};
use std::io::{self, Read, Seek, SeekFrom};
use std::path::Path;

use super::file_sets;
use super::format::{CHUNK_BYTES, CRC_BYTES, FileStart, FormatError, Header};
use crate::file_set::packer::Packer;
use crate::file_set::unpacker::Unpacker;

/// What of a reception is on disk and verified.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct Progress {
    /// Full chunks.
    pub(super) chunks: u64,
    /// The checksum of their data.
    pub(super) checksum: u32,
}

/// A reception that can continue.
pub(super) struct Interrupted {
    pub(super) file: File,
    pub(super) start: FileStart,
    pub(super) progress: Progress,
    /// `None` unless the data is a set of files.
    pub(super) unpacker: Option<Unpacker>,
}

/// Opens the file of an interrupted reception behind its last full chunk that verifies, and its directory if it has
/// one. `None` if there is no such chunk, no file, or one of another snapshot.
pub(super) fn interrupted(path: &Path, header: &Header) -> io::Result<Option<Interrupted>> {
    let mut file = match OpenOptions::new().read(true).write(true).open(path) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error),
    };
    let (files, start) = match Header::read(&mut file) {
        Ok((found, start)) if found.is_of_same(header) => (found.files, start),
        Ok(_) | Err(FormatError::Damaged(_)) => return Ok(None),
        Err(FormatError::Io(error)) => return Err(error),
    };
    let mut packer = files
        .map(|files| Packer::new(files.listing, file_sets::directory_beside(path, files.number)));
    let size_bytes = header.expected.map_or(0, |(size_bytes, _)| size_bytes);
    let progress = verify(&mut file, packer.as_mut(), start, size_bytes / CHUNK_BYTES as u64)?;
    if progress.chunks == 0 {
        return Ok(None);
    }
    let end = start.of_chunk(progress.chunks);
    file.set_len(end)?;
    file.seek(SeekFrom::Start(end))?;
    let offset = progress.chunks * CHUNK_BYTES as u64;
    let resume = |it: Packer| Unpacker::resume(it.listing().clone(), it.directory().into(), offset);
    Ok(Some(Interrupted { file, start, progress, unpacker: packer.map(resume).transpose()? }))
}

/// Reads at most `chunks_max` chunks, up to the first one that is incomplete or does not verify.
fn verify(
    file: &mut File,
    mut packer: Option<&mut Packer>,
    start: FileStart,
    chunks_max: u64,
) -> io::Result<Progress> {
    let mut progress = Progress::default();
    let (mut crc, mut data) = ([0; CRC_BYTES], vec![0; CHUNK_BYTES]);
    while progress.chunks < chunks_max {
        let read = file.read_exact(&mut crc).and_then(|()| match &mut packer {
            Some(packer) => packer.read_exact(&mut data),
            None => file.read_exact(&mut data),
        });
        match read {
            Ok(()) => {}
            Err(error) if is_missing(&error) => break,
            Err(error) => return Err(error),
        }
        if start.chunk_checksum(progress.chunks, &data).to_le_bytes() != crc {
            break;
        }
        progress.chunks += 1;
        progress.checksum = crc32c::crc32c_append(progress.checksum, &data);
    }
    Ok(progress)
}

fn is_missing(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::UnexpectedEof | io::ErrorKind::NotFound)
}
