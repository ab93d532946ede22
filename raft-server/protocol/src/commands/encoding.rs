//! The binary form of commands, outputs, queries and query results: a version byte, then postcard.

use bytes::Bytes;
use postcard::ser_flavors::Size;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::blob;
use super::rules::Rules;

/// Why bytes are not a command, output, query or query result.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum FormatError {
    /// There is no version byte.
    #[error("empty, without a format version")]
    Empty,
    /// Another release wrote the bytes.
    #[error(
        "format version {found}, but this release supports version {supported}: use the release \
         that wrote it"
    )]
    Version {
        /// The version byte that was found.
        found: u8,
        /// The newest version that this release supports.
        supported: u8,
    },
    /// The bytes do not decode, or some are left over.
    #[error("damaged: the bytes do not decode")]
    Damaged,
}

/// Encodes a value after the version byte, in a buffer of exactly its length.
///
/// The version is that of the rules: the form of a command decides what the command does, and the form of
/// an output is part of what it does, because sessions keep outputs.
pub(super) fn encode<T: Serialize>(value: &T, rules: &Rules) -> Bytes {
    const PLAIN: &str = "plain data has a binary form, and a vector grows as needed";
    let length = postcard::serialize_with_flavor(value, Size::default()).expect(PLAIN);
    let mut buffer = Vec::with_capacity(1 + length);
    buffer.push(rules.version);
    Bytes::from(postcard::to_extend(value, buffer).expect(PLAIN))
}

/// As [`decode`]. Keys and values are slices of `bytes` and keep all of it in memory.
pub(super) fn decode_shared<T: DeserializeOwned>(
    bytes: &Bytes,
) -> Result<(&'static Rules, T), FormatError> {
    blob::share(bytes, || decode(bytes))
}

/// Decodes what [`encode`] wrote. Every byte must be used.
pub(super) fn decode<'a, T: Deserialize<'a>>(
    bytes: &'a [u8],
) -> Result<(&'static Rules, T), FormatError> {
    let (version, body) = bytes.split_first().ok_or(FormatError::Empty)?;
    let rules = match (Rules::of_version(*version), *version) {
        (Some(rules), _) => rules,
        // No release writes this.
        (None, 0) => return Err(FormatError::Damaged),
        (None, found) => {
            return Err(FormatError::Version { found, supported: Rules::CURRENT.version });
        }
    };
    match postcard::take_from_bytes(body) {
        Ok((value, [])) => Ok((rules, value)),
        Ok(_) | Err(_) => Err(FormatError::Damaged),
    }
}
