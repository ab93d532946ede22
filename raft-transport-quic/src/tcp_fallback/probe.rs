//! The datagram that finds out whether UDP gets through.
//!
//! A probe is a packet of a version of QUIC that does not exist, so every server of QUIC responds to it with a short
//! Version Negotiation packet (RFC 9000 §6). An endpoint with the fallback returns one of the size of the probe,
//! which also tests the MTU of the way back.

use std::ops::Range;

/// The size of the datagrams that a path must carry for QUIC (RFC 9000 §14).
pub(super) const FULL_BYTES: usize = 1200;
/// The size of a probe without padding.
pub(super) const SMALL_BYTES: usize = 23;

/// The first bit of the packets of a handshake, and of probes.
const LONG_HEADER: u8 = 0x80;
const VERSION: Range<usize> = 1..5;
/// Reserved for this purpose (RFC 9000 §15).
const PROBE_VERSION: [u8; 4] = [0x7a, 0x6a, 0x5a, 0x4a];
const RESPONSE_VERSION: [u8; 4] = [0; 4];
/// The two connection ids, each with its length. Both are the token, since a response swaps them.
const IDS: [Range<usize>; 2] = [5..14, 14..SMALL_BYTES];
const TOKEN_BYTES: u8 = 8;

/// A probe with its padding. Its first [`SMALL_BYTES`] are a probe, too.
pub(super) fn new(token: u64) -> [u8; FULL_BYTES] {
    let mut probe = [0; FULL_BYTES];
    probe[0] = 0xc0;
    probe[VERSION].copy_from_slice(&PROBE_VERSION);
    for id in IDS {
        probe[id.start] = TOKEN_BYTES;
        probe[id.start + 1..id.end].copy_from_slice(&token.to_be_bytes());
    }
    probe
}

/// If the datagram is a probe, changes it into its response and returns true. An endpoint of QUIC ignores that.
pub(super) fn turn_into_response(datagram: &mut [u8]) -> bool {
    let is_probe = token(datagram, PROBE_VERSION).is_some();
    if is_probe {
        datagram[VERSION].copy_from_slice(&RESPONSE_VERSION);
    }
    is_probe
}

/// The token of the probe that the datagram responds to.
pub(super) fn responds_to(datagram: &[u8]) -> Option<u64> {
    token(datagram, RESPONSE_VERSION)
}

/// Whether the datagram belongs to a connection whose handshake is over, as far as its sender is concerned.
pub(super) fn is_established(datagram: &[u8]) -> bool {
    datagram.first().is_some_and(|first| first & LONG_HEADER == 0)
}

fn token(datagram: &[u8], version: [u8; 4]) -> Option<u64> {
    if is_established(datagram) || datagram.len() < SMALL_BYTES || datagram[VERSION] != version {
        return None;
    }
    let [first, second] = IDS.map(|id| &datagram[id]);
    let token = first.strip_prefix(&[TOKEN_BYTES]).filter(|_| first == second)?;
    Some(u64::from_be_bytes(token.try_into().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Otherwise two endpoints would send one datagram back and forth for ever.
    #[test]
    fn probe_gets_a_response_and_a_response_gets_none() {
        for bytes in [SMALL_BYTES, FULL_BYTES] {
            let datagram = &mut new(7)[..bytes];
            assert_eq!(responds_to(datagram), None);
            assert!(turn_into_response(datagram));
            assert_eq!(responds_to(datagram), Some(7));
            assert!(!turn_into_response(datagram));
        }
        assert!((0..SMALL_BYTES).all(|bytes| !turn_into_response(&mut new(7)[..bytes])));
    }
}
