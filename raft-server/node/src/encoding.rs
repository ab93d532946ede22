//! Values as bytes, with postcard.

use std::any::type_name;
use std::fmt::Display;

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

/// A value that cannot be encoded, or bytes that are not a value of the expected type.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error(
    "cannot {operation} {type_name}: {reason}; every node needs the same type, without serde's \
     `untagged`, `tag`, `flatten` and `skip_serializing_if`"
)]
pub struct EncodingError {
    operation: &'static str,
    type_name: &'static str,
    reason: String,
}

impl EncodingError {
    fn of<T>(operation: &'static str, reason: impl Display) -> Self {
        Self { operation, type_name: type_name::<T>(), reason: reason.to_string() }
    }
}

/// Encodes a command, a query or a result as the typed interface does.
///
/// # Errors
/// When postcard does not support the type.
pub fn encode<T: Serialize>(value: &T) -> Result<Bytes, EncodingError> {
    postcard::to_allocvec(value)
        .map(Bytes::from)
        .map_err(|error| EncodingError::of::<T>("encode", error))
}

/// Decodes what [`encode`] returns.
///
/// # Errors
/// When the bytes are not exactly one value of this type.
pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, EncodingError> {
    match postcard::take_from_bytes(bytes) {
        Ok((value, [])) => Ok(value),
        Ok(_) => Err(EncodingError::of::<T>("decode", "further bytes follow")),
        Err(error) => Err(EncodingError::of::<T>("decode", error)),
    }
}
