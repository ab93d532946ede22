//! The filters of the logs of nodes, as text and as JSON.

use std::io;

use raft_server_operations::terminal::printable::printable;
use raft_server_protocol::wire::LogLevelReport;
use serde_json::{Value, json};

use super::printer::{Format, Printer};
use super::stdout::{json_line, write};

/// The report of the node at an address, or why there is none.
type NodeReport = (String, Result<LogLevelReport, String>);

impl Printer {
    pub(crate) fn log_levels(self, reports: &[NodeReport]) -> io::Result<()> {
        write(&match self.format {
            Format::Json => json_line(&reports.iter().map(value).collect()),
            Format::Table | Format::Raw => {
                reports.iter().map(line).collect::<String>().into_bytes()
            }
        })
    }
}

fn line((address, report): &NodeReport) -> String {
    let text = match report {
        Ok(LogLevelReport { filter, configured, seconds_left: Some(seconds) }) => {
            format!("{address}  {filter} for {seconds} s, then {configured}")
        }
        Ok(LogLevelReport { filter, .. }) => format!("{address}  {filter}"),
        Err(error) => format!("{address}  {error}"),
    };
    format!("{}\n", printable(&text))
}

fn value((address, report): &NodeReport) -> Value {
    match report {
        Ok(LogLevelReport { filter, configured, seconds_left }) => json!({
            "endpoint": address, "filter": filter, "configured": configured, "seconds_left": seconds_left,
        }),
        Err(error) => json!({ "endpoint": address, "error": error }),
    }
}
