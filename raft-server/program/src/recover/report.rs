//! The report of another node, as a file.

use std::path::Path;

use raft_server_node::HistoryId;
use raft_server_node::recovery::{LogTail, PendingRecovery, Report};
use raft_server_operations::config::saved_text;
use raft_server_operations::process::exit::{Exit, Failure};
use raft_server_protocol::program_name::PROGRAM;
use serde::Deserialize;

/// The output of `recover --output json`, as far as it is read again.
#[derive(Deserialize)]
struct Printed {
    report: Report,
    /// Absent in the output of release 0.1.0.
    #[serde(default)]
    pending: Option<PendingRecovery>,
    #[serde(default)]
    in_operation: bool,
    #[serde(default)]
    histories: Vec<HistoryId>,
    #[serde(default)]
    tail: LogTail,
}

/// Reads the report of another node.
pub(super) fn read(path: &Path) -> Result<Report, Failure> {
    let failure = |detail: String| {
        let path = path.display();
        let message = format!(
            "{path} is not a report: {detail}; write one on its node with `{PROGRAM} recover \
             --data-dir DIRECTORY --output json`"
        );
        Failure::new(Exit::Config, message)
    };
    let text = saved_text::read(path).map_err(|error| failure(error.to_string()))?;
    let Printed { mut report, pending, in_operation, histories, tail } =
        serde_json::from_str(&text).map_err(|error| failure(error.to_string()))?;
    if report.format != Report::FORMAT {
        return Err(failure(format!("it has format {}, not {}", report.format, Report::FORMAT)));
    }
    (report.pending, report.is_in_operation) = (pending, in_operation);
    (report.histories, report.tail) = (histories, tail);
    Ok(report)
}
