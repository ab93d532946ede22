//! Values as bytes, with postcard.

use std::any::type_name;
use std::fmt::Display;

use bytes::Bytes;
use postcard::Deserializer;
use postcard::de_flavors::{Flavor, Slice};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// A value that cannot be encoded, or bytes that are not a value of the expected type.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error, Serialize, serde::Deserialize)]
#[error("{reason}")]
pub struct EncodingError {
    reason: String,
}

impl EncodingError {
    fn of<T>(operation: &'static str, reason: impl Display) -> Self {
        let reason = format!(
            "cannot {operation} {}: {reason}; every node needs the same type, without serde's \
             `untagged`, `tag`, `flatten` and `skip_serializing_if`",
            type_name::<T>()
        );
        Self { reason }
    }

    /// Postcard keeps no text of serde's errors. The usual one is an unknown variant.
    fn of_decoding<T>(error: &postcard::Error) -> Self {
        if *error != postcard::Error::SerdeDeCustom {
            return Self::of::<T>("decode", error);
        }
        let reason = format!(
            "cannot decode {}: it has a variant or a value that this program does not know; if it \
             is of a later version, upgrade this program",
            type_name::<T>()
        );
        Self { reason }
    }

    pub(crate) fn needs_upgrade(version: u32) -> Self {
        let remedy = "send it again after the cluster is upgraded";
        Self {
            reason: format!("version {version} of the state machine lacks this request: {remedy}"),
        }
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
        Err(error) => Err(EncodingError::of_decoding::<T>(&error)),
    }
}

/// As [`decode`], for bytes of a client: a recursive type cannot be nested so deeply that the stack overflows.
///
/// # Errors
/// Also when decoding takes more than 256 KiB of the stack.
pub fn decode_untrusted<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, EncodingError> {
    let mut input = Deserializer::from_flavor(Shallow(Slice::new(bytes), stack_position()));
    match T::deserialize(&mut input).and_then(|value| Ok((value, input.finalize()?))) {
        Ok((value, [])) => Ok(value),
        Err(postcard::Error::NotYetImplemented) => {
            Err(EncodingError::of::<T>("decode", "it is nested too deeply"))
        }
        Ok(_) => Err(EncodingError::of::<T>("decode", "further bytes follow")),
        Err(error) => Err(EncodingError::of_decoding::<T>(&error)),
    }
}

/// Bytes, and the position of the stack at which their decoding began. Each level of a recursive type pops a byte.
struct Shallow<'a>(Slice<'a>, usize);

impl<'a> Flavor<'a> for Shallow<'a> {
    type Remainder = &'a [u8];
    type Source = &'a [u8];

    fn pop(&mut self) -> postcard::Result<u8> {
        let is_shallow = stack_position().abs_diff(self.1) <= 256 << 10;
        if is_shallow { self.0.pop() } else { Err(postcard::Error::NotYetImplemented) }
    }

    fn try_take_n(&mut self, count: usize) -> postcard::Result<&'a [u8]> {
        self.0.try_take_n(count)
    }

    fn finalize(self) -> postcard::Result<&'a [u8]> {
        self.0.finalize()
    }
}

fn stack_position() -> usize {
    let local = 0_u8;
    (&raw const local).addr()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A client of the next version sends that, and every new client after a rollback.
    #[test]
    fn unknown_variant_is_blamed_on_the_version_and_not_on_attributes() {
        for decode in [decode::<Result<(), ()>>, decode_untrusted] {
            let text = decode(&[2]).unwrap_err().to_string();
            assert!(text.contains("later version") && !text.contains("untagged"), "{text}");
            assert!(decode(&[]).unwrap_err().to_string().contains("untagged"));
        }
    }
}
