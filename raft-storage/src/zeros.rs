//! Zeros at the end of a file of a log. The sync of a write that replaces them needs no new size of the file.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;

/// Zeros that are written at a time: a page. After larger writes the kernel keeps the file in larger units,
/// and counts a whole one as written for each small change.
static ZEROS: [u8; 4 << 10] = [0; 4 << 10];

/// Writes zeros from `from` to `to`.
pub(crate) fn write(file: &File, mut from: u64, to: u64) -> io::Result<()> {
    while from < to {
        let end = (from + 1).next_multiple_of(ZEROS.len() as u64).min(to);
        let count = usize::try_from(end - from).expect("at most a page");
        file.write_all_at(&ZEROS[..count], from)?;
        from = end;
    }
    Ok(())
}
