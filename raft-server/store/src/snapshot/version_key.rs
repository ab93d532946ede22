//! The keys of versions in a captured state.
//!
//! They sort by the key of the user, the oldest version first: a database with timestamps has to be
//! written in their order. Each byte `00` of the user's key becomes `00 ff`, and `00 01` ends it; then
//! follows the revision of the version.

use raft_server_protocol::commands::Revision;

use crate::format::layout::{DamagedRecord, VERSIONS};

const ESCAPE: u8 = 0;
const ESCAPED_ZERO: u8 = 0xff;
const KEY_END: u8 = 1;
const SUFFIX_BYTES: usize = 10;

/// The key of one version.
pub(super) fn encode(key: &[u8], at: Revision) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(key.len() + SUFFIX_BYTES);
    let mut rest = key;
    while let Some(zero) = rest.iter().position(|byte| *byte == ESCAPE) {
        bytes.extend_from_slice(&rest[..zero]);
        bytes.extend_from_slice(&[ESCAPE, ESCAPED_ZERO]);
        rest = &rest[zero + 1..];
    }
    bytes.extend_from_slice(rest);
    bytes.extend_from_slice(&[ESCAPE, KEY_END]);
    bytes.extend_from_slice(&at.get().to_be_bytes());
    bytes
}

/// Returns the user's key and the revision.
pub(super) fn decode(bytes: &[u8]) -> Result<(Vec<u8>, Revision), DamagedRecord> {
    let damaged = DamagedRecord { family: VERSIONS, bytes: bytes.len() };
    let mut key = Vec::with_capacity(bytes.len());
    let mut rest = bytes;
    loop {
        let zero = rest.iter().position(|byte| *byte == ESCAPE).ok_or(damaged)?;
        let (plain, tail) = rest.split_at(zero);
        key.extend_from_slice(plain);
        match tail {
            [ESCAPE, ESCAPED_ZERO, tail @ ..] => {
                key.push(0);
                rest = tail;
            }
            [ESCAPE, KEY_END, at @ ..] => {
                let at = at.try_into().map_err(|_| damaged)?;
                return Ok((key, Revision(u64::from_be_bytes(at))));
            }
            _ => return Err(damaged),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A restored state is written in this order.
    #[test]
    fn keys_sort_by_user_key_then_oldest_first() {
        let keys: [&[u8]; 9] =
            [b"", &[0], &[0, 0], &[0, 1], &[0, 0xff], &[1], b"a", b"a\0", &[0xff, 0xff]];
        let mut last = Vec::new();
        for key in keys {
            for at in [1, 2, 300, u64::MAX] {
                let next = encode(key, Revision(at));
                assert!(last < next, "{key:?} at {at}");
                last = next;
            }
        }
    }

    /// A key may contain the escape byte itself.
    #[test]
    fn decoded_key_is_the_encoded_one() {
        for original in [&b""[..], b"\0", b"\0\x01", b"a\0\xffb", b"plain", b"\xff\0"] {
            let bytes = encode(original, Revision(7));
            assert_eq!(decode(&bytes), Ok((original.to_vec(), Revision(7))));
            for cut in 0..bytes.len() {
                assert!(decode(&bytes[..cut]).is_err());
            }
        }
    }
}
