//! Writes to stdout.

use std::io::{self, Write};

use raft_server_operations::process::exit::{Exit, Failure};
use raft_server_operations::terminal::printable::{printable_json, printable_lines};
use serde_json::Value;

/// Writes bytes and flushes them. A reader that has closed the pipe is not an error.
pub fn write(bytes: &[u8]) -> io::Result<()> {
    write_to_reader(bytes).map(drop)
}

/// As [`write()`]. Returns false if the reader has closed the pipe.
pub fn write_to_reader(bytes: &[u8]) -> io::Result<bool> {
    let mut stdout = io::stdout().lock();
    match stdout.write_all(bytes).and_then(|()| stdout.flush()) {
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(false),
        written => written.map(|()| true),
    }
}

/// Writes lines of text for people, with control characters escaped.
pub fn print_text(text: &str) -> Result<(), Failure> {
    written(write(format!("{}\n", printable_lines(text)).as_bytes()))
}

/// Writes a value as one line of JSON.
pub fn print_json(value: &Value) -> Result<(), Failure> {
    written(write(&json_line(value)))
}

/// A value as one line of JSON.
pub fn json_line(value: &Value) -> Vec<u8> {
    format!("{}\n", printable_json(&value.to_string())).into_bytes()
}

/// What a command returns whose result cannot be written, as on a full disk.
pub fn written(result: io::Result<()>) -> Result<(), Failure> {
    result.map_err(|error| Failure::new(Exit::Failure, format!("cannot write the result: {error}")))
}

/// Writes lines of text that are no result: a failure to write them is ignored.
pub fn show(text: &str) {
    let _ = print_text(text);
}
