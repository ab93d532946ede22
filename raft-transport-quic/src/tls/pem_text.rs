//! PEM text as editors and programs of Windows save it.

use std::io::{self, ErrorKind};
use std::path::Path;

/// Reads a PEM file, and returns its text in UTF-8 with `\n` at the ends of lines and without byte order marks.
///
/// The file may be in UTF-8, or in UTF-16 with a byte order mark, and may be a concatenation of such files.
///
/// # Errors
/// When the file cannot be read. The error does not contain the path.
pub fn read_pem(path: &Path) -> io::Result<Vec<u8>> {
    if path.as_os_str().is_empty() {
        return Err(io::Error::new(ErrorKind::NotFound, "the path is empty: name a PEM file"));
    }
    if path.is_dir() {
        return Err(io::Error::new(ErrorKind::IsADirectory, "it is a directory: name a PEM file"));
    }
    std::fs::read(path).map(|saved| plain(&saved))
}

/// The text as [`read_pem`] returns it.
///
/// Parsers skip a block whose `BEGIN` is not at the start of a line without an error. In a file with several
/// blocks, an authority or a revocation list would be missing.
pub(super) fn plain(saved: &[u8]) -> Vec<u8> {
    // Blocks are ASCII. So these bytes are all that UTF-16 adds to them, in whichever part of the file.
    let narrow: Vec<u8> =
        saved.iter().copied().filter(|byte| ![0, 0xfe, 0xff].contains(byte)).collect();
    let text = String::from_utf8_lossy(&narrow);
    let text = text.replace('\u{feff}', "").replace("\r\n", "\n").replace('\r', "\n");
    // The first of two concatenated files may lack the end of its last line.
    text.replace("----------BEGIN ", "-----\n-----BEGIN ").into_bytes()
}

#[cfg(test)]
mod tests {
    use super::*;

    const BLOCK: &str = "-----BEGIN X509 CRL-----\nAAAA\n-----END X509 CRL-----\n";

    #[test]
    fn every_block_of_concatenated_files_begins_a_line_however_they_were_saved() {
        let marked = format!("\u{feff}{BLOCK}").repeat(2);
        let wide: Vec<u8> =
            format!("\u{feff}{BLOCK}").encode_utf16().flat_map(u16::to_le_bytes).collect();
        let saved_forms: [Vec<u8>; 9] = [
            [BLOCK.as_bytes(), &wide].concat(),
            [&wide, BLOCK.as_bytes()].concat(),
            BLOCK.repeat(2).into_bytes(),
            marked.as_bytes().to_vec(),
            marked.replace('\n', "\r\n").into_bytes(),
            marked.replace('\n', "\r").into_bytes(),
            format!("{}\u{feff}{BLOCK}", BLOCK.trim_end()).into_bytes(),
            marked.encode_utf16().flat_map(u16::to_le_bytes).collect(),
            marked.encode_utf16().flat_map(u16::to_be_bytes).collect(),
        ];
        for saved in saved_forms {
            assert_eq!(String::from_utf8(plain(&saved)).unwrap(), BLOCK.repeat(2), "{saved:?}");
        }
    }

    #[test]
    fn path_that_names_no_file_is_refused_with_the_remedy() {
        let directory = tempfile::tempdir().unwrap();
        let error = |path: &Path| read_pem(path).unwrap_err().to_string();
        assert_eq!(error(directory.path()), "it is a directory: name a PEM file");
        assert_eq!(error(Path::new("")), "the path is empty: name a PEM file");
    }
}
