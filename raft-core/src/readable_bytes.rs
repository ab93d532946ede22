//! Numbers of bytes in messages for people.

use core::fmt;

/// A number of bytes, displayed in the largest unit of which there is at least one, and rounded down to a tenth.
///
/// The alternate form has no blank, for columns.
///
/// ```
/// use raft_core::ReadableBytes;
///
/// assert_eq!(ReadableBytes(100 << 20).to_string(), "100.0 MiB");
/// assert_eq!(format!("{:#}", ReadableBytes(1536)), "1.5KiB");
/// ```
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ReadableBytes(pub u64);

impl fmt::Display for ReadableBytes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const UNITS: [(&str, u64); 4] =
            [("TiB", 1 << 40), ("GiB", 1 << 30), ("MiB", 1 << 20), ("KiB", 1 << 10)];
        let bytes = self.0;
        let blank = if f.alternate() { "" } else { " " };
        match UNITS.into_iter().find(|&(_, unit)| bytes >= unit) {
            Some((name, unit)) => {
                write!(f, "{}.{}{blank}{name}", bytes / unit, bytes % unit * 10 / unit)
            }
            None if f.alternate() => write!(f, "{bytes}B"),
            None if bytes == 1 => f.write_str("1 byte"),
            None => write!(f, "{bytes} bytes"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_are_shown_in_the_largest_unit_and_rounded_down() {
        for (bytes, in_prose, in_columns) in [
            (0, "0 bytes", "0B"),
            (1, "1 byte", "1B"),
            (1023, "1023 bytes", "1023B"),
            (1024, "1.0 KiB", "1.0KiB"),
            ((1 << 30) - 1, "1023.9 MiB", "1023.9MiB"),
            (3 << 29, "1.5 GiB", "1.5GiB"),
            (u64::MAX, "16777215.9 TiB", "16777215.9TiB"),
        ] {
            assert_eq!(alloc::format!("{}", ReadableBytes(bytes)), in_prose);
            assert_eq!(alloc::format!("{:#}", ReadableBytes(bytes)), in_columns);
        }
    }
}
