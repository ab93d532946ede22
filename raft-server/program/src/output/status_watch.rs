//! Prints the status of the nodes repeatedly.

use std::io;
use std::time::{Duration, SystemTime};

use raft_server_operations::config::Span;
use raft_server_operations::terminal::printable::printable;
use raft_server_protocol::wire::{Role, StatusReport};
use serde_json::{Value, json};
use time::OffsetDateTime;

use super::json::status;
use super::printer::{Format, Printer};
use super::screen::Screen;
use super::stdout::{json_line, write_to_reader};
use super::text::status_table;

type Reports = [(String, Result<StatusReport, String>)];

impl Printer {
    /// Replaces the status on a screen, or else appends it. Returns whether somebody reads it.
    pub(crate) fn watched_status(
        self,
        reports: &Reports,
        interval: Duration,
        screen: Option<&mut Screen>,
    ) -> io::Result<bool> {
        if self.format == Format::Json {
            return write_to_reader(&json_line(&document(reports)));
        }
        let head = format!("{}  {}", timestamp(SystemTime::now()), summary(reports));
        let table = status_table(reports);
        let Some(screen) = screen else {
            return write_to_reader(format!("{head}\n{table}\n").as_bytes());
        };
        let columns = screen.size().columns;
        let is_clipped = table.lines().any(|line| line.chars().count() > columns);
        let problems = if is_clipped { problems(reports, columns) } else { String::new() };
        screen.draw(&format!("{head}  (every {})\n\n{table}\n{problems}", Span(interval)))?;
        Ok(true)
    }
}

fn document(reports: &Reports) -> Value {
    let values = reports.iter().map(|(endpoint, report)| match report {
        Ok(report) => status(endpoint, report),
        Err(error) => json!({ "endpoint": endpoint, "error": error }),
    });
    values.collect()
}

/// The time in the form of RFC 3339, as in the logs of the nodes.
fn timestamp(now: SystemTime) -> String {
    let now = OffsetDateTime::from(now);
    let (hour, minute, second) = now.to_hms();
    format!("{}T{hour:02}:{minute:02}:{second:02}Z", now.date())
}

fn summary(reports: &Reports) -> String {
    let responses = || reports.iter().filter_map(|(_, report)| report.as_ref().ok());
    let leaders = responses().filter(|report| report.role == Role::Leader);
    let leader = leaders.max_by_key(|report| report.term).map(|report| report.node);
    let leader = leader.or_else(|| responses().max_by_key(|report| report.term)?.leader);
    let leader = leader.map_or_else(|| "no leader".to_owned(), |node| format!("node {node} leads"));
    format!("{} of {} nodes respond, {leader}", responses().count(), reports.len())
}

/// The last column of the table, which a narrow terminal cuts off, in lines that fit.
fn problems(reports: &Reports, columns: usize) -> String {
    let lines = reports.iter().filter_map(|(endpoint, report)| {
        let problem = report.as_ref().map_or_else(Some, |report| report.problem.as_ref())?;
        Some(wrapped(&printable(&format!("{endpoint}: {problem}")), columns))
    });
    lines.collect()
}

/// A text broken between words, with all lines but the first indented.
fn wrapped(text: &str, columns: usize) -> String {
    let mut lines: Vec<String> = Vec::new();
    for word in text.split(' ') {
        match lines.last_mut() {
            Some(line) if line.chars().count() + word.chars().count() < columns => {
                line.extend([" ", word]);
            }
            Some(_) => lines.push(format!("  {word}")),
            None => lines.push(word.to_owned()),
        }
    }
    lines.join("\n") + "\n"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn problems_fit_a_narrow_terminal() {
        let reports = [("a:1".to_owned(), Err("does not respond in time".to_owned()))];
        assert_eq!(problems(&reports, 13), "a:1: does not\n  respond in\n  time\n");
        assert_eq!(summary(&reports), "0 of 1 nodes respond, no leader");
    }

    #[test]
    fn time_is_in_utc() {
        let time = SystemTime::UNIX_EPOCH + Duration::from_secs(32 * 86_400 + 3723);
        assert_eq!(timestamp(time), "1970-02-02T01:02:03Z");
    }
}
