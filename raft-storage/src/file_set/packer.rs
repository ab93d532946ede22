//! Reads the files of a set as one sequence of bytes.

use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};

use super::listing::{Listing, Part, in_file};

/// Reads the listing and then the files in a directory, with one of them open at a time.
#[derive(Debug)]
pub(crate) struct Packer {
    listing: Listing,
    directory: PathBuf,
    /// Where the next read begins, in the bytes of the set.
    offset: u64,
    /// The file that was read last, and its place in the listing.
    open: Option<(usize, File)>,
}

impl Packer {
    pub(crate) const fn new(listing: Listing, directory: PathBuf) -> Self {
        Self { listing, directory, offset: 0, open: None }
    }

    pub(crate) const fn listing(&self) -> &Listing {
        &self.listing
    }

    pub(crate) fn directory(&self) -> &Path {
        &self.directory
    }

    pub(crate) const fn continue_at(&mut self, offset: u64) {
        self.offset = offset;
    }
}

impl Read for Packer {
    /// A file that is shorter than its listing states is an error, not the end.
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = match self.listing.at(self.offset) {
            Part::Listing(mut rest) => rest.read(buffer)?,
            Part::File(number, listed) => {
                let path = self.directory.join(&listed.name);
                let mut file = match self.open.take() {
                    Some((open, file)) if open == number => file,
                    Some(_) | None => File::open(&path).map_err(in_file(&path))?,
                };
                let length = listed.bytes_from(self.offset, buffer.len());
                file.seek(SeekFrom::Start(self.offset - listed.start))
                    .and_then(|_| file.read_exact(&mut buffer[..length]))
                    .map_err(in_file(&path))?;
                self.open = Some((number, file));
                length
            }
            Part::End => 0,
        };
        self.offset += length as u64;
        Ok(length)
    }
}
