//! The files of a recording.

use std::fmt::Write as _;
use std::fs;
use std::path::Path;

use bytes::Bytes;

/// So many of the zeros at the end of a segment are kept: its last batch may end with some.
const KEPT_ZEROS: usize = 256;

/// Copies a directory, without the files that neither a store nor a test reads, and without the zeros by which the
/// segments of a log have grown in advance.
pub(super) fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    // A snapshot needs all of its files.
    let is_snapshot = from.parent().is_some_and(|parent| parent.ends_with("snapshots"));
    for entry in fs::read_dir(from).unwrap() {
        let entry = entry.unwrap();
        let name = entry.file_name().to_string_lossy().into_owned();
        let is_left_out =
            ["LOCK", "LOG", "OPTIONS", "RESERVE"].iter().any(|left_out| name.starts_with(left_out));
        if entry.file_type().unwrap().is_dir() {
            copy(&entry.path(), &to.join(name));
        } else if from.ends_with("segments") {
            let mut segment = fs::read(entry.path()).unwrap();
            let written = segment.iter().rposition(|&byte| byte != 0).unwrap_or(0);
            segment.truncate((written + KEPT_ZEROS).next_multiple_of(8));
            fs::write(to.join(name), segment).unwrap();
        } else if is_snapshot || !is_left_out {
            fs::copy(entry.path(), to.join(name)).unwrap();
        }
    }
}

/// Writes one message on each line.
pub(super) fn write_hex(file: &Path, messages: &[Vec<u8>]) {
    let mut text = String::new();
    for message in messages {
        message.iter().for_each(|byte| write!(text, "{byte:02x}").unwrap());
        text.push('\n');
    }
    fs::write(file, text).unwrap();
}

pub(super) fn read_hex(file: &Path) -> Vec<Bytes> {
    let message = |line: &str| {
        let byte = |at: usize| u8::from_str_radix(&line[at..at + 2], 16).unwrap();
        (0..line.len()).step_by(2).map(byte).collect()
    };
    fs::read_to_string(file).unwrap().lines().map(message).collect()
}
