//! A quick checksum that needs no tables and no special instructions. It detects accidents, not forgeries.

/// Odd numbers with about half of their bits set.
const KEYS: [u64; 4] =
    [0x9E37_79B9_7F4A_7C15, 0xC2B2_AE3D_27D4_EB4F, 0xD6E8_FEB8_6659_FD93, 0xA076_1D64_78BD_642F];

pub(crate) fn checksum(bytes: &[u8]) -> u64 {
    let (blocks, rest) = bytes.as_chunks::<32>();
    let mut sums = (KEYS[0] ^ bytes.len() as u64, KEYS[1]);
    for block in blocks {
        sums = mix_block(sums, block);
    }
    let mut last = [0; 32];
    last[..rest.len()].copy_from_slice(rest);
    let (one, other) = mix_block(sums, &last);
    mix(one ^ KEYS[2], other ^ KEYS[3])
}

/// The checksum in 32 bits.
pub(crate) fn short_checksum(bytes: &[u8]) -> u32 {
    (checksum(bytes) >> 32) as u32
}

/// The checksum of a command. A command of up to four bytes has one of as many bytes, which no other has: its stand-in
/// has room for no more.
pub(super) fn of_command(command: &[u8]) -> u32 {
    let mut word = [0; 4];
    let Some(start) = word.get_mut(..command.len()) else { return short_checksum(command) };
    start.copy_from_slice(command);
    u32::from_le_bytes(word).wrapping_mul(0x9E37_79B1).wrapping_add(0x85EB_CA6B)
}

/// The two sums are independent, so that the processor works on both at a time. Each keeps a part of its value outside of the
/// product, which a word could make zero.
#[inline]
fn mix_block((one, other): (u64, u64), block: &[u8; 32]) -> (u64, u64) {
    let (words, _) = block.as_chunks::<8>();
    let word = |at: usize| u64::from_le_bytes(words[at]);
    (
        mix(word(0) ^ KEYS[2], word(1) ^ one) ^ one.rotate_left(23),
        mix(word(2) ^ KEYS[3], word(3) ^ other) ^ other.rotate_left(23),
    )
}

#[inline]
#[expect(clippy::cast_possible_truncation, reason = "both halves are used")]
fn mix(one: u64, other: u64) -> u64 {
    let product = u128::from(one) * u128::from(other);
    (product >> 64) as u64 ^ product as u64
}

#[cfg(test)]
mod tests {
    use alloc::collections::BTreeSet;
    use alloc::vec;

    use super::*;

    #[test]
    fn every_changed_bit_and_every_length_has_another_checksum() {
        let mut seen = BTreeSet::new();
        for length in 0..100 {
            let mut bytes = vec![0; length];
            assert!(seen.insert(short_checksum(&bytes)), "{length} zeros");
            for bit in 0..length * 8 {
                bytes[bit / 8] ^= 1 << (bit % 8);
                assert_ne!(short_checksum(&bytes), short_checksum(&vec![0; length]), "bit {bit}");
                bytes[bit / 8] = 0;
            }
        }
    }

    /// A follower compares commands to learn which of its proposals are lost.
    #[test]
    fn short_commands_differ_in_as_many_bytes_of_their_checksums() {
        let starts = (0..=u16::MAX).map(|it| of_command(&it.to_le_bytes()) & 0xFFFF);
        assert_eq!(starts.collect::<BTreeSet<_>>().len(), 1 << 16);
    }
}
