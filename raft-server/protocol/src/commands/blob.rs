//! `Bytes` fields in serde: a byte string, not a sequence of numbers.

use std::cell::RefCell;
use std::fmt;

use bytes::Bytes;
use serde::de::{Error, SeqAccess, Visitor};
use serde::{Deserializer, Serializer};

/// Serializes the bytes as a byte string.
pub fn serialize<S: Serializer>(bytes: &Bytes, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_bytes(bytes)
}

/// Deserializes a byte string.
pub(crate) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Bytes, D::Error> {
    deserializer.deserialize_bytes(BlobVisitor)
}

thread_local! {
    /// What [`share`] decodes on this thread.
    static SOURCE: RefCell<Bytes> = const { RefCell::new(Bytes::new()) };
}

/// Calls `decode`, which decodes `source`. The byte strings of the result are slices of `source`, not
/// copies: they keep all of it in memory.
pub fn share<T>(source: &Bytes, decode: impl FnOnce() -> T) -> T {
    let outer = SOURCE.replace(source.clone());
    let decoded = decode();
    SOURCE.set(outer);
    decoded
}

/// A slice of what is decoded, or a copy if the bytes are not part of it.
fn slice_or_copy(bytes: &[u8]) -> Bytes {
    SOURCE.with_borrow(|source| {
        let (whole, part) = (source.as_ptr_range(), bytes.as_ptr_range());
        if whole.start <= part.start && part.end <= whole.end {
            source.slice_ref(bytes)
        } else {
            Bytes::copy_from_slice(bytes)
        }
    })
}

struct BlobVisitor;

impl<'de> Visitor<'de> for BlobVisitor {
    type Value = Bytes;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("bytes")
    }

    fn visit_borrowed_bytes<E: Error>(self, bytes: &'de [u8]) -> Result<Bytes, E> {
        Ok(slice_or_copy(bytes))
    }

    fn visit_bytes<E: Error>(self, bytes: &[u8]) -> Result<Bytes, E> {
        Ok(Bytes::copy_from_slice(bytes))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut sequence: A) -> Result<Bytes, A::Error> {
        let mut bytes = Vec::new();
        while let Some(byte) = sequence.next_element()? {
            bytes.push(byte);
        }
        Ok(Bytes::from(bytes))
    }
}

#[cfg(test)]
mod tests {
    use serde::de::IntoDeserializer;
    use serde::de::value::{Error, SeqDeserializer};

    use super::super::command::{Command, Op, Put};
    use super::super::encoding;
    use super::*;

    /// Some formats pass a sequence of numbers, or bytes that do not last.
    #[test]
    fn byte_strings_of_other_formats_are_accepted() {
        assert_eq!(BlobVisitor.visit_bytes::<Error>(b"ab").unwrap(), "ab");
        let numbers = SeqDeserializer::<_, Error>::new(b"ab".iter().copied());
        assert_eq!(BlobVisitor.visit_seq(numbers).unwrap(), "ab");
        let boolean: serde::de::value::BoolDeserializer<Error> = true.into_deserializer();
        let error = deserialize(boolean).unwrap_err().to_string();
        assert_eq!(error, "invalid type: boolean `true`, expected bytes");
    }

    #[test]
    fn shared_decoding_copies_no_value_and_plain_decoding_copies_each() {
        let put = Put { key: "key".into(), value: "value".into(), prev_kv: false };
        let encoded = Command::without_session(Op::Put(put)).encode();
        let is_within = |command: Command| {
            let Op::Put(put) = command.op else { panic!("{command:?}") };
            assert_eq!(put.value, "value");
            encoded.as_ptr_range().contains(&put.value.as_ptr())
        };
        assert!(is_within(encoding::decode_shared(&encoded).unwrap().1));
        assert!(!is_within(encoding::decode(&encoded).unwrap().1));
    }
}
