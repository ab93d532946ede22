//! Text as people save it: with a byte order mark, or in the encoding of Windows programs.

use std::io;
use std::path::Path;

/// Reads a text file.
pub fn read(path: &Path) -> io::Result<String> {
    if path.is_dir() {
        return Err(io::Error::new(io::ErrorKind::IsADirectory, "it is a directory: name a file"));
    }
    let bytes = std::fs::read(path)?;
    decode(bytes).ok_or_else(|| {
        io::Error::new(io::ErrorKind::InvalidData, "the file is no text: save it as UTF-8")
    })
}

/// The text of UTF-8, or of UTF-16 with a byte order mark, without that mark.
pub fn decode(bytes: Vec<u8>) -> Option<String> {
    let utf_16 = |unit: fn([u8; 2]) -> u16| {
        let (pairs, rest) = bytes[2..].as_chunks::<2>();
        let units: Vec<u16> = pairs.iter().copied().map(unit).collect();
        String::from_utf16(&units).ok().filter(|_| rest.is_empty())
    };
    match bytes.as_slice() {
        [0xff, 0xfe, ..] => utf_16(u16::from_le_bytes),
        [0xfe, 0xff, ..] => utf_16(u16::from_be_bytes),
        [0xef, 0xbb, 0xbf, text @ ..] => String::from_utf8(text.to_vec()).ok(),
        _ => String::from_utf8(bytes).ok(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn byte_order_marks_and_encodings_of_windows_are_read() {
        let text = "größe = 1\r\n";
        let units = || "\u{feff}größe = 1\r\n".encode_utf16();
        let marked = "\u{feff}größe = 1\r\n";
        for saved in [
            text.as_bytes().to_vec(),
            marked.as_bytes().to_vec(),
            units().flat_map(u16::to_le_bytes).collect(),
            units().flat_map(u16::to_be_bytes).collect(),
        ] {
            assert_eq!(decode(saved).as_deref(), Some(text));
        }
        for other in [b"\xff".as_slice(), b"\xff\xfea", b"\xff\xfe\x00\xd8", b"a\xe9"] {
            assert_eq!(decode(other.to_vec()), None);
        }
    }

    #[test]
    fn directory_is_refused_with_the_remedy() {
        assert_eq!(read(Path::new(".")).unwrap_err().to_string(), "it is a directory: name a file");
    }
}
