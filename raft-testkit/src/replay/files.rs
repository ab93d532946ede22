//! Reads the files of recordings.

use std::fs::{self, File};
use std::io::{self, Read};
use std::ops::Range;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use raft_core::ReadableBytes;
use raft_core::recording::{self, ReadError};

use super::error::ReplayError;

/// The most bytes of all files. A replay takes about ten times as much memory as its recordings without their overlaps.
const FILE_BYTES_MAX: u64 = 2 << 30;
/// So many files with a flaw are named.
const FLAWS_MAX: usize = 8;

/// Files, one after another.
pub(super) struct Files {
    pub(super) bytes: Bytes,
    places: Vec<(PathBuf, Range<usize>)>,
}

impl Files {
    pub(super) fn read(paths: &[impl AsRef<Path>]) -> Result<Self, ReplayError> {
        let (mut bytes, mut places) = (Vec::new(), Vec::new());
        for path in paths.iter().map(AsRef::as_ref) {
            let failed = |path: &Path, source| ReplayError::Io { path: path.to_owned(), source };
            for file in files_at(path).map_err(|source| failed(path, source))? {
                let start = bytes.len();
                append(&file, &mut bytes).map_err(|source| failed(&file, source))?;
                places.push((file, start..bytes.len()));
            }
        }
        Ok(Self { bytes: bytes.into(), places })
    }

    /// A line for each file that is empty or damaged.
    pub(super) fn flaws(&self, is_any_damaged: bool) -> Vec<String> {
        let flaw = |(path, place): &(PathBuf, Range<usize>)| {
            let what = match (!place.is_empty()).then(|| self.bytes.slice(place.clone())) {
                None => "it is empty".to_owned(),
                Some(_) if !is_any_damaged => return None,
                Some(bytes) => match recording::read(bytes).map(|contents| contents.lost_bytes) {
                    Ok(0) | Err(ReadError::OtherRelease { .. }) => return None,
                    Ok(lost) => {
                        format!("{} of it are damaged or cut, and left out", ReadableBytes(lost))
                    }
                    Err(error) => error.to_string(),
                },
            };
            Some(format!("{}: {what}", path.display().to_string().escape_debug()))
        };
        self.places.iter().filter_map(flaw).take(FLAWS_MAX).collect()
    }
}

fn files_at(path: &Path) -> io::Result<Vec<PathBuf>> {
    if !path.is_dir() {
        return Ok(vec![path.to_owned()]);
    }
    let below = path.join("recordings");
    let path = if below.is_dir() { &below } else { path };
    let mut files =
        fs::read_dir(path)?.map(|entry| Ok(entry?.path())).collect::<io::Result<Vec<_>>>()?;
    files.retain(|file| file.extension().is_some_and(|extension| extension == "recording"));
    files.sort();
    if files.is_empty() {
        Err(io::Error::other("the directory has no file *.recording"))
    } else {
        Ok(files)
    }
}

fn append(file: &Path, bytes: &mut Vec<u8>) -> io::Result<()> {
    let (opened, room) = (File::open(file)?, FILE_BYTES_MAX - bytes.len() as u64);
    if opened.metadata()?.len() > room || opened.take(room + 1).read_to_end(bytes)? as u64 > room {
        return Err(io::Error::other("a replay reads at most 2 GiB: name fewer files"));
    }
    Ok(())
}
