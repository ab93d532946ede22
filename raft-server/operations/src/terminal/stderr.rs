//! Messages of this program on stderr.

use std::fmt;
use std::io::{self, Write};

use raft_server_protocol::program_name::PROGRAM;
use raft_storage::data_directory::shown_in;

use super::printable::printable_lines;

/// Writes a message of this program.
pub fn note(message: impl fmt::Display) {
    lines(format_args!("{PROGRAM}: {message}"));
}

/// Writes lines, with the control characters of others escaped. A reader that has closed the pipe changes
/// nothing about the command: a failure to write is ignored.
pub fn lines(text: impl fmt::Display) {
    let _ = writeln!(io::stderr(), "{}", printable_lines(&shown_in(&text.to_string())));
}
