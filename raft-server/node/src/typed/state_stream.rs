//! The captured state of a [`DiskMachine`](super::DiskMachine) as a stream.
//!
//! It is a header and chunks. Each chunk begins with its length in 4 bytes, little-endian; an empty one is the
//! last. So a reader tells the end of a state from the end of a part of it.

use std::fmt;
use std::io::{self, BufRead, BufReader, BufWriter, Read, Write};

use raft_core::ports::SnapshotSource;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::encoding::{decode, encode};
use crate::error::BoxError;
use crate::source_io::SourceReader;
use crate::state_version::{Header, header, version_in};

/// The bytes that are buffered on both sides.
const BUFFER_BYTES: usize = 64 << 10;

/// Takes a captured state, as values or as an [`io::Write`]. It has a buffer.
pub struct StateWriter<'a>(BufWriter<ChunkWriter<'a>>);

/// Returns what a [`StateWriter`] took, as values or as an [`io::Read`]. It has a buffer. A state that is
/// truncated or extended ends with an error.
pub struct StateReader<'a> {
    bytes: BufReader<ChunkReader<'a>>,
    version: u32,
}

struct ChunkWriter<'a>(&'a mut dyn Write);

struct ChunkReader<'a> {
    source: SourceReader<'a>,
    /// What is left of the current chunk; `None` after the last one.
    left: Option<usize>,
}

impl StateWriter<'_> {
    /// Writes a whole stream, whose content `write` supplies.
    pub(super) fn write_stream(
        out: &mut dyn Write,
        version: u32,
        write: impl FnOnce(&mut StateWriter<'_>) -> Result<(), BoxError>,
    ) -> Result<(), BoxError> {
        out.write_all(&header(version))?;
        let mut writer = StateWriter(BufWriter::with_capacity(BUFFER_BYTES, ChunkWriter(out)));
        write(&mut writer)?;
        writer.flush()?;
        Ok(writer.0.get_mut().0.write_all(&0_u32.to_le_bytes())?)
    }

    /// Writes a value, such as a row, for [`StateReader::value`].
    ///
    /// # Errors
    /// When the value cannot be encoded or has 4 GiB, or the state is no longer read.
    pub fn value(&mut self, value: &impl Serialize) -> Result<(), BoxError> {
        let encoded = encode(value)?;
        self.write_all(&u32::try_from(encoded.len())?.to_le_bytes())?;
        Ok(self.write_all(&encoded)?)
    }
}

impl<'a> StateReader<'a> {
    pub(super) fn open(source: &'a mut dyn SnapshotSource, own: u32) -> Result<Self, BoxError> {
        let (mut source, mut header) = (SourceReader(source), Header::default());
        source.read_exact(&mut header).map_err(name_truncation)?;
        let version = version_in(&header, own)?;
        let chunks = ChunkReader { source, left: Some(0) };
        Ok(Self { bytes: BufReader::with_capacity(BUFFER_BYTES, chunks), version })
    }

    /// The [`STATE_VERSION`](super::DiskMachine::STATE_VERSION) of the program that captured the state. It is
    /// not higher than that of this one.
    #[must_use]
    pub const fn version(&self) -> u32 {
        self.version
    }

    /// Reads the next value; `None` at the end of the state.
    ///
    /// # Errors
    /// When the state cannot be read, or the next bytes are not a `T`.
    pub fn value<T: DeserializeOwned>(&mut self) -> Result<Option<T>, BoxError> {
        if self.bytes.fill_buf()?.is_empty() {
            return Ok(None);
        }
        let length = read_length(self)?;
        // The memory grows with the bytes that exist, not with a length that may be wrong.
        let mut encoded = Vec::new();
        if self.take(length as u64).read_to_end(&mut encoded)? < length {
            return Err(truncation().into());
        }
        Ok(Some(decode(&encoded)?))
    }
}

impl Write for StateWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

impl Read for StateReader<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.bytes.read(buffer)
    }
}

impl Write for ChunkWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let length = u32::try_from(bytes.len()).unwrap_or(u32::MAX);
        if length > 0 {
            self.0.write_all(&length.to_le_bytes())?;
            self.0.write_all(&bytes[..length as usize])?;
        }
        Ok(length as usize)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Read for ChunkReader<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.left == Some(0) {
            let length = read_length(&mut self.source)?;
            if length == 0 && self.source.read(&mut [0])? > 0 {
                return Err(io::Error::other("bytes follow the end of the captured state"));
            }
            self.left = (length > 0).then_some(length);
        }
        let Some(left) = self.left.as_mut().filter(|_| !buffer.is_empty()) else { return Ok(0) };
        let wanted = buffer.len().min(*left);
        let length = self.source.read(&mut buffer[..wanted])?;
        *left -= length;
        if length == 0 { Err(truncation()) } else { Ok(length) }
    }
}

fn read_length(input: &mut impl Read) -> io::Result<usize> {
    let mut length = [0; 4];
    input.read_exact(&mut length).map_err(name_truncation)?;
    Ok(u32::from_le_bytes(length) as usize)
}

/// Not `UnexpectedEof`, which many readers take for the end of their input.
fn truncation() -> io::Error {
    io::Error::other("the captured state is truncated")
}

fn name_truncation(error: io::Error) -> io::Error {
    if error.kind() == io::ErrorKind::UnexpectedEof { truncation() } else { error }
}

impl fmt::Debug for StateWriter<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StateWriter").finish_non_exhaustive()
    }
}

impl fmt::Debug for StateReader<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StateReader").field("version", &self.version).finish_non_exhaustive()
    }
}
