//! The recordings that `record save` has collected, as text and as JSON.

use std::io;
use std::path::Path;

use raft_core::ReadableBytes;
use raft_server_operations::terminal::printable::printable;
use serde_json::{Value, json};

use super::printer::{Format, Printer};
use super::stdout::{json_line, write};
use crate::shell_word::quote;

/// The length of the recording of the node at an address, or why there is none.
type Collected = (String, Result<usize, String>);

impl Printer {
    /// `written` is the file, and the options with which it is replayed.
    pub(crate) fn recordings(
        self,
        written: Option<(&Path, &str)>,
        nodes: &[Collected],
    ) -> io::Result<()> {
        let file = written.map(|(file, _)| file.display().to_string());
        write(&match self.format {
            Format::Json => json_line(
                &json!({ "file": file, "nodes": nodes.iter().map(value).collect::<Value>() }),
            ),
            Format::Raw => file.map(|file| file + "\n").unwrap_or_default().into_bytes(),
            Format::Table => {
                let next = written.map(|(file, options)| {
                    format!("saved; explain it with: raft-testkit replay {}{options}", quote(file))
                });
                let lines = nodes.iter().map(line).chain(next);
                lines.map(|line| format!("{}\n", printable(&line))).collect::<String>().into_bytes()
            }
        })
    }
}

fn line((address, collected): &Collected) -> String {
    match collected {
        Ok(bytes) => format!("{address}  {}", ReadableBytes(*bytes as u64)),
        Err(error) => format!("{address}  missing: {error}"),
    }
}

fn value((address, collected): &Collected) -> Value {
    match collected {
        Ok(bytes) => json!({ "endpoint": address, "bytes": bytes }),
        Err(error) => json!({ "endpoint": address, "error": error }),
    }
}
