//! Makes the files of a set from its bytes.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};

use super::listing::{ListedFile, Listing, Part, in_file};
use crate::data_directory::shown;

/// Data that may wait for a sync. A single sync of everything would delay those of the log.
pub(crate) const UNSYNCED_BYTES_MAX: u64 = 2 << 20;

/// Takes the bytes of a set in their order, and writes those of the files that it has not linked.
#[derive(Debug)]
pub(crate) struct Unpacker {
    listing: Listing,
    directory: PathBuf,
    /// Where the next write begins, in the bytes of the set.
    offset: u64,
    /// For each file of the listing.
    states: Vec<FileState>,
    /// The file that `offset` is in, once a part of it is written.
    open: Option<File>,
    unsynced_bytes: u64,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum FileState {
    /// Missing, or written in part, or written by an earlier unpacker.
    Unsynced,
    /// It has another name, and must never be opened for writing.
    Linked,
    Synced,
}

impl Unpacker {
    /// Creates the directory, which does not exist.
    pub(crate) fn create(listing: Listing, directory: PathBuf) -> io::Result<Self> {
        fs::create_dir(&directory).map_err(in_file(&directory))?;
        Ok(Self::at(0, listing, directory))
    }

    /// Continues at an offset of the set. An earlier unpacker, which linked nothing, has written the bytes before
    /// it.
    pub(crate) fn resume(listing: Listing, directory: PathBuf, offset: u64) -> io::Result<Self> {
        fs::create_dir_all(&directory).map_err(in_file(&directory))?;
        for file in
            listing.files().iter().filter(|file| file.start >= offset || file.size_bytes() == 0)
        {
            let path = directory.join(&file.name);
            match fs::remove_file(&path) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => {
                    return Err(in_file(&path)(error));
                }
                Ok(()) | Err(_) => {}
            }
        }
        Ok(Self::at(offset, listing, directory))
    }

    fn at(offset: u64, listing: Listing, directory: PathBuf) -> Self {
        let states = vec![FileState::Unsynced; listing.files().len()];
        Self { listing, directory, offset, states, open: None, unsynced_bytes: 0 }
    }

    /// Links the selected files from a directory that has the set, before the first write. A file that cannot be
    /// linked is written.
    pub(crate) fn link(&mut self, from: &Path, is_selected: impl Fn(&ListedFile) -> bool) {
        for (file, state) in self.listing.files().iter().zip(&mut self.states) {
            let original = from.join(&file.name);
            let is_as_listed =
                |found: fs::Metadata| found.is_file() && found.len() == file.size_bytes();
            if !is_selected(file) || !fs::symlink_metadata(&original).is_ok_and(is_as_listed) {
                continue;
            }
            match fs::hard_link(&original, self.directory.join(&file.name)) {
                Ok(()) => *state = FileState::Linked,
                Err(error) => {
                    tracing::debug!(path = %shown(&original).display(), %error, "a file is copied, not linked");
                }
            }
        }
    }

    /// Takes the next bytes of the set. After an error the unpacker must not be used.
    pub(crate) fn write(&mut self, mut bytes: &[u8]) -> io::Result<()> {
        while !bytes.is_empty() {
            let length = match self.listing.at(self.offset) {
                Part::Listing(rest) => rest.len().min(bytes.len()),
                Part::File(number, file) => {
                    let length = file.bytes_from(self.offset, bytes.len());
                    if self.states[number] != FileState::Linked {
                        let path = self.directory.join(&file.name);
                        self.write_file(number, &path, &bytes[..length]).map_err(in_file(&path))?;
                    }
                    length
                }
                Part::End => return Err(io::Error::other("bytes follow the last file of the set")),
            };
            self.offset += length as u64;
            bytes = &bytes[length..];
        }
        Ok(())
    }

    fn write_file(&mut self, number: usize, path: &Path, bytes: &[u8]) -> io::Result<()> {
        let listed = &self.listing.files()[number];
        let mut file = match self.open.take() {
            Some(file) => file,
            None => open_at(path, self.offset - listed.start)?,
        };
        file.write_all(bytes)?;
        self.unsynced_bytes += bytes.len() as u64;
        let is_complete = self.offset + bytes.len() as u64 == listed.end;
        if is_complete || self.unsynced_bytes >= UNSYNCED_BYTES_MAX {
            file.sync_data()?;
            self.unsynced_bytes = 0;
        }
        if is_complete {
            self.states[number] = FileState::Synced;
        } else {
            self.open = Some(file);
        }
        Ok(())
    }

    /// Makes the files, the directory and its name durable.
    pub(crate) fn finish(&self) -> io::Result<()> {
        if self.offset != self.listing.size_bytes() {
            return Err(io::Error::other("the set ends before its last file does"));
        }
        for (file, state) in self.listing.files().iter().zip(&self.states) {
            let path = self.directory.join(&file.name);
            let opened = match state {
                FileState::Synced => continue,
                FileState::Unsynced if file.size_bytes() == 0 => open_at(&path, 0),
                FileState::Unsynced | FileState::Linked => File::open(&path),
            };
            opened.and_then(|file| file.sync_all()).map_err(in_file(&path))?;
        }
        for path in [&self.directory, &self.directory.join("..")] {
            File::open(path).and_then(|directory| directory.sync_all()).map_err(in_file(path))?;
        }
        Ok(())
    }
}

/// Opens a file for writing after its first bytes. One that begins is a new file: where two names differ only in
/// case, the name may be a link already.
fn open_at(path: &Path, length: u64) -> io::Result<File> {
    let mut options = OpenOptions::new();
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    let mut file = options.write(true).create_new(length == 0).open(path)?;
    file.seek(SeekFrom::Start(length))?;
    Ok(file)
}
