//! The beginning of a file set: its label, and the names and sizes of its files.
//!
//! ```text
//! set     = listing, the contents of the files in its order
//! listing = "raft file set\n", format: u16, length of the listing: u32, length of the label: u16, label,
//!           file*, crc: u32 of the listing before it
//! file    = length of the name: u8, name, size: u64, is immutable: u8
//! ```
//! Numbers are little-endian, and names ascend. The checksum of the contents is that of the snapshot.

use std::io;
use std::path::Path;

use bytes::{Buf, Bytes};
use raft_core::ports::{STATE_CHECK_BYTES, StorageFailure};

use crate::data_directory::shown;

/// The most bytes in the label of a file set. A [`StateCheck`](raft_core::ports::StateCheck) receives all of them.
pub const LABEL_BYTES_MAX: usize = 2 << 10;
/// The most files in a set. Their names may have 20 bytes on average, or more if they are fewer.
pub const FILES_MAX: usize = 1 << 16;
/// Bounds the memory for the listing of another node.
pub(crate) const LISTING_BYTES_MAX: usize = 2 << 20;

const TITLE: &[u8] = b"raft file set\n";
const FORMAT: u16 = 1;
/// Title, format and the two lengths.
const PREFIX_BYTES: usize = TITLE.len() + 8;
const CRC_BYTES: usize = 4;
const _: () = assert!(PREFIX_BYTES + LABEL_BYTES_MAX <= STATE_CHECK_BYTES);

/// Whether a captured state that begins with these bytes is a file set, of any format.
#[must_use]
pub fn is_file_set(beginning: &[u8]) -> bool {
    beginning.starts_with(TITLE)
}

/// The label of a file set, from the bytes that a [`StateCheck`](raft_core::ports::StateCheck) receives.
///
/// # Errors
/// When they are not the beginning of a file set, or of one in a later format.
pub fn label(beginning: &[u8]) -> Result<&[u8], StorageFailure> {
    let (_, label_bytes) = lengths(beginning)?;
    let label = beginning.get(PREFIX_BYTES..PREFIX_BYTES + label_bytes);
    Ok(label.ok_or(ListingError::Incomplete)?)
}

/// A valid listing: no name is a path, and none is there twice.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Listing {
    bytes: Bytes,
    label: Bytes,
    files: Vec<ListedFile>,
}

/// A file, and where its contents are in the bytes of the set.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct ListedFile {
    pub(crate) name: String,
    pub(crate) start: u64,
    pub(crate) end: u64,
    /// Whether the state machine never changes it after a restore.
    pub(crate) is_immutable: bool,
}

/// Why bytes do not begin with a listing.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub(crate) enum ListingError {
    #[error("the captured state ends before the listing of its files")]
    Incomplete,
    #[error("the captured state is not a set of files")]
    OtherKind,
    #[error(
        "the set of files has format {0}, but this release supports format {FORMAT}: use the release \
         that wrote it"
    )]
    OtherFormat(u16),
    #[error("the listing of a set of files is damaged")]
    Damaged,
    #[error(
        "a set of files cannot contain {0:?}: use at most 255 ASCII letters, digits, `-`, `_` and \
         `.`, and no `.` at the beginning"
    )]
    Name(String),
    #[error(
        "a set has at most {FILES_MAX} files, a label of {LABEL_BYTES_MAX} bytes and a listing of \
         {LISTING_BYTES_MAX} bytes: use fewer files or shorter names"
    )]
    TooLarge,
}

impl From<ListingError> for StorageFailure {
    fn from(error: ListingError) -> Self {
        Self { reason: error.to_string() }
    }
}

impl Listing {
    /// The listing of files, each with its name, its size and whether it is immutable.
    pub(crate) fn new(
        label: &[u8],
        mut files: Vec<(String, u64, bool)>,
    ) -> Result<Self, ListingError> {
        files.sort();
        let mut body = label.to_vec();
        for (name, size_bytes, is_immutable) in files {
            body.push(u8::try_from(name.len()).map_err(|_| ListingError::Name(name.clone()))?);
            body.extend(name.bytes().chain(size_bytes.to_le_bytes()).chain([is_immutable.into()]));
        }
        let length = u32::try_from(PREFIX_BYTES + body.len() + CRC_BYTES);
        let (Ok(length), Ok(label_bytes)) = (length, u16::try_from(label.len())) else {
            return Err(ListingError::TooLarge);
        };
        let (length, label_bytes) = (length.to_le_bytes(), label_bytes.to_le_bytes());
        let mut bytes = [TITLE, &FORMAT.to_le_bytes(), &length, &label_bytes, &body].concat();
        bytes.extend(crc32c::crc32c(&bytes).to_le_bytes());
        Self::decode(&bytes)
    }

    /// Decodes the listing with which these bytes begin. After [`ListingError::Incomplete`] more bytes may
    /// complete it, up to [`LISTING_BYTES_MAX`].
    pub(crate) fn decode(beginning: &[u8]) -> Result<Self, ListingError> {
        let (length, label_bytes) = lengths(beginning)?;
        let bytes = beginning.get(..length).ok_or(ListingError::Incomplete)?;
        let (checked, crc) = bytes.split_at(length - CRC_BYTES);
        if crc32c::crc32c(checked).to_le_bytes() != crc {
            return Err(ListingError::Damaged);
        }
        let mut rest = &checked[PREFIX_BYTES + label_bytes..];
        let mut files: Vec<ListedFile> = Vec::new();
        while !rest.is_empty() {
            if files.len() == FILES_MAX {
                return Err(ListingError::TooLarge);
            }
            let start = files.last().map_or(length as u64, |file| file.end);
            let file = ListedFile::decode(&mut rest, start).ok_or(ListingError::Damaged)?;
            if !is_valid_name(&file.name) {
                return Err(ListingError::Name(file.name));
            }
            if files.last().is_some_and(|before| before.name >= file.name) {
                return Err(ListingError::Damaged);
            }
            files.push(file);
        }
        let bytes = Bytes::copy_from_slice(bytes);
        Ok(Self { label: bytes.slice(PREFIX_BYTES..PREFIX_BYTES + label_bytes), bytes, files })
    }

    /// Its encoding: the first bytes of the set.
    pub(crate) fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    pub(crate) fn label(&self) -> &[u8] {
        &self.label
    }

    pub(crate) fn files(&self) -> &[ListedFile] {
        &self.files
    }

    /// The bytes of the whole set.
    pub(crate) fn size_bytes(&self) -> u64 {
        self.files.last().map_or(self.bytes.len() as u64, |file| file.end)
    }

    /// What is at an offset of the set.
    pub(crate) fn at(&self, offset: u64) -> Part<'_> {
        let in_listing = usize::try_from(offset).ok().and_then(|offset| self.bytes.get(offset..));
        if let Some(rest) = in_listing.filter(|rest| !rest.is_empty()) {
            return Part::Listing(rest);
        }
        let number = self.files.partition_point(|file| file.end <= offset);
        self.files.get(number).map_or(Part::End, |file| Part::File(number, file))
    }
}

/// A part of the bytes of a set.
pub(crate) enum Part<'a> {
    /// The rest of the listing, which is not empty.
    Listing(&'a [u8]),
    /// A file that is not empty, with its place in the listing.
    File(usize, &'a ListedFile),
    End,
}

impl ListedFile {
    fn decode(bytes: &mut &[u8], start: u64) -> Option<Self> {
        let name_bytes = usize::from(bytes.try_get_u8().ok()?);
        let name = String::from_utf8_lossy(bytes.split_off(..name_bytes)?).into_owned();
        let end = start.checked_add(bytes.try_get_u64_le().ok()?)?;
        let is_immutable = bytes.try_get_u8().ok().filter(|flag| *flag <= 1)? == 1;
        Some(Self { name, start, end, is_immutable })
    }

    pub(crate) const fn size_bytes(&self) -> u64 {
        self.end - self.start
    }

    /// How many of `length` bytes from an offset of the set on are in this file.
    pub(crate) fn bytes_from(&self, offset: u64, length: usize) -> usize {
        usize::try_from(self.end - offset).map_or(length, |rest| rest.min(length))
    }
}

/// Adds the file to an error of the operating system.
pub(crate) fn in_file(path: &Path) -> impl Fn(io::Error) -> io::Error {
    move |error| io::Error::new(error.kind(), format!("{}: {error}", shown(path).display()))
}

/// The lengths of the listing and of the label in it.
fn lengths(beginning: &[u8]) -> Result<(usize, usize), ListingError> {
    if !is_file_set(beginning) && !TITLE.starts_with(beginning) {
        return Err(ListingError::OtherKind);
    }
    let mut numbers = beginning.get(TITLE.len()..PREFIX_BYTES).ok_or(ListingError::Incomplete)?;
    let format = numbers.get_u16_le();
    let (length, label_bytes) = (numbers.get_u32_le() as usize, usize::from(numbers.get_u16_le()));
    if format != FORMAT {
        return Err(ListingError::OtherFormat(format));
    }
    if length > LISTING_BYTES_MAX || label_bytes > LABEL_BYTES_MAX {
        return Err(ListingError::TooLarge);
    }
    if length < PREFIX_BYTES + label_bytes + CRC_BYTES {
        return Err(ListingError::Damaged);
    }
    Ok((length, label_bytes))
}

fn is_valid_name(name: &str) -> bool {
    let is_permitted = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    !name.is_empty() && !name.starts_with('.') && name.bytes().all(is_permitted)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn listing(names: &[&str]) -> Result<Listing, ListingError> {
        Listing::new(b"label", names.iter().map(|name| ((*name).to_owned(), 3, true)).collect())
    }

    /// The names come from another node, and are joined to a directory.
    #[test]
    fn name_is_no_path_and_is_listed_once() {
        for name in ["", ".", "..", "../a", "/a", "a/b", "a\\b", "c:a", "a\0", &"a".repeat(256)] {
            assert_eq!(listing(&[name]), Err(ListingError::Name(name.to_owned())));
        }
        assert_eq!(listing(&["a", "a"]), Err(ListingError::Damaged));
        listing(&["MANIFEST-01", "a_1.sst", &"a".repeat(255)]).unwrap();
    }

    #[test]
    fn files_label_and_sizes_have_bounds() {
        let files = |count| (0..count).map(|number| (format!("{number:020}"), 0, true)).collect();
        Listing::new(&[0; LABEL_BYTES_MAX], files(FILES_MAX)).unwrap();
        assert_eq!(Listing::new(b"", files(FILES_MAX + 1)), Err(ListingError::TooLarge));
        assert_eq!(Listing::new(&[0; LABEL_BYTES_MAX + 1], vec![]), Err(ListingError::TooLarge));
        let huge = vec![("a".to_owned(), u64::MAX, true)];
        assert_eq!(Listing::new(b"", huge), Err(ListingError::Damaged));
    }

    /// Other releases read these bytes.
    #[test]
    fn listing_has_its_format_and_every_flipped_bit_and_cut_is_detected() {
        let bytes = listing(&["a"]).unwrap().bytes;
        let checked = b"raft file set\n\x01\0\x2a\0\0\0\x05\0label\x01a\x03\0\0\0\0\0\0\0\x01";
        assert_eq!(bytes, [checked, &crc32c::crc32c(checked).to_le_bytes()[..]].concat());
        assert_eq!(label(&bytes), Ok(&b"label"[..]));
        for bit in 0..bytes.len() * 8 {
            let mut damaged = bytes.to_vec();
            damaged[bit / 8] ^= 1 << (bit % 8);
            Listing::decode(&damaged).expect_err("a flipped bit");
        }
        for length in 0..bytes.len() {
            assert_eq!(Listing::decode(&bytes[..length]), Err(ListingError::Incomplete));
        }
        let later = [TITLE, &[2], &bytes[TITLE.len() + 1..]].concat();
        assert_eq!(label(&later), Err(ListingError::OtherFormat(2).into()));
    }
}
