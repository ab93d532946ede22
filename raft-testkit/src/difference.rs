//! Where two outputs differ, as text that is short however long they are.

use std::fmt;

/// How many bytes are shown before the first one that differs, and how many in all.
const BYTES_BEFORE: usize = 24;
const BYTES_SHOWN: usize = 64;

/// The first difference between two outputs.
pub(crate) struct Difference {
    /// The first byte that differs, or that one of them lacks.
    pub(crate) offset: usize,
    /// Each output around that byte.
    pub(crate) excerpts: [String; 2],
}

impl Difference {
    /// `None` if they are equal.
    pub(crate) fn between(one: &[u8], other: &[u8]) -> Option<Self> {
        (one != other).then(|| {
            let offset = one.iter().zip(other).take_while(|(one, other)| one == other).count();
            let from = offset.saturating_sub(BYTES_BEFORE);
            Self { offset, excerpts: [excerpt(one, from), excerpt(other, from)] }
        })
    }
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { offset, excerpts: [one, other] } = self;
        write!(f, "{one} and {other} differ at byte {offset}")
    }
}

/// Some bytes from this offset on, with escapes for those that are not printable.
pub(crate) fn excerpt(bytes: &[u8], from: usize) -> String {
    let end = bytes.len().min(from + BYTES_SHOWN);
    // Outputs are often JSON, which is hard to read with escaped quotation marks.
    let text = bytes[from..end].escape_ascii().to_string().replace("\\\"", "\"");
    let dots = |is_cut| if is_cut { "..." } else { "" };
    format!("{}`{text}`{}", dots(from > 0), dots(end < bytes.len()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_difference_is_shown_with_the_bytes_around_it() {
        let text = |one: &[u8], other: &[u8]| Difference::between(one, other).unwrap().to_string();
        assert!(Difference::between(b"same", b"same").is_none());
        assert_eq!(text(b"", b"a"), "`` and `a` differ at byte 0");
        assert_eq!(text(b"\"\xff", b"\"\n"), r#"`"\xff` and `"\n` differ at byte 1"#);
        let (short, long) = ("a".repeat(24), "a".repeat(64));
        assert_eq!(
            text(&[b'a'; 500], &[b'a'; 1000]),
            format!("...`{short}` and ...`{long}`... differ at byte 500")
        );
    }
}
