//! Prints the results of requests in the format that the caller chose.

use std::io;
use std::path::Path;

use clap::ValueEnum;
use raft_core::ports::SnapshotMetadata;
use raft_core::{LogIndex, NodeId};
use raft_server_node::StopVerdict;
use raft_server_operations::terminal::printable::printable;
use raft_server_protocol::wire::{
    ExplanationReport, MembershipReport, SettingReport, SettingsReport, StatusReport,
};
use serde_json::{Value, json};

use super::expiries::Expiries;
use super::stdout::{json_line, write};
use super::stores::Stores;
use super::tcp_use::TcpUse;
use super::{explanation, json as values, settings, text};

/// The format of results.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, ValueEnum)]
pub enum Format {
    /// Aligned columns; bytes that are not UTF-8 are escaped as \x00
    #[default]
    Table,
    /// One line of JSON; bytes that are not UTF-8 are in `key_hex` and `value_hex`
    Json,
    /// The bytes of the values, and nothing else; reports and counts as in a table
    Raw,
}

/// Prints results in one format.
#[derive(Clone, Copy, Debug)]
pub struct Printer {
    pub(super) format: Format,
}

impl Printer {
    /// A printer for this format.
    pub const fn new(format: Format) -> Self {
        Self { format }
    }

    /// Prints one line for each endpoint, whether it responds or not.
    pub(crate) fn logs_compacted(
        self,
        results: &[(String, Result<LogIndex, String>)],
    ) -> io::Result<()> {
        write(&match self.format {
            Format::Table | Format::Raw => {
                let line = |(endpoint, result): &(String, Result<LogIndex, String>)| {
                    let endpoint = printable(endpoint);
                    match result {
                        Ok(first) => format!("{endpoint}  the log begins at entry {first}\n"),
                        Err(error) => format!("{endpoint}  {}\n", printable(error)),
                    }
                };
                results.iter().map(line).collect::<String>().into_bytes()
            }
            Format::Json => {
                let value = |(endpoint, result): &(String, Result<LogIndex, String>)| match result {
                    Ok(first) => json!({ "endpoint": endpoint, "first_index": first.get() }),
                    Err(error) => json!({ "endpoint": endpoint, "error": error }),
                };
                json_line(&Value::Array(results.iter().map(value).collect()))
            }
        })
    }

    pub(crate) fn saved(
        self,
        path: &Path,
        metadata: &SnapshotMetadata,
        is_confirmed: bool,
    ) -> io::Result<()> {
        write(&match self.format {
            Format::Table => text::saved(path, metadata).into_bytes(),
            Format::Json => {
                let mut value = values::snapshot(metadata);
                value["file"] = path.display().to_string().into();
                value["confirmed"] = is_confirmed.into();
                json_line(&value)
            }
            Format::Raw => format!("{}\n", path.display()).into_bytes(),
        })
    }

    /// Describes a backup, with facts about the state in it.
    pub fn snapshot(
        self,
        metadata: &SnapshotMetadata,
        summary: &[(&str, Value)],
    ) -> io::Result<()> {
        write(&match self.format {
            Format::Table | Format::Raw => text::snapshot(metadata, summary).into_bytes(),
            Format::Json => {
                let mut value = values::snapshot(metadata);
                summary.iter().for_each(|(name, fact)| value[name] = fact.clone());
                json_line(&value)
            }
        })
    }

    pub(crate) fn stop_verdict(self, verdict: &StopVerdict) -> io::Result<()> {
        let StopVerdict { node, answer, reason, .. } = verdict;
        write(&match self.format {
            Format::Table | Format::Raw => format!("{}\n", printable(&verdict.to_string())).into(),
            Format::Json => json_line(&json!({ "node": node, "answer": answer, "reason": reason })),
        })
    }

    pub(crate) fn transferred(self, leader: NodeId) -> io::Result<()> {
        write(&match self.format {
            Format::Raw => Vec::new(),
            Format::Table => format!("node {leader} leads\n").into(),
            Format::Json => json_line(&json!({ "leader": leader.get() })),
        })
    }

    /// Prints one line for each endpoint, whether it responds or not.
    pub(crate) fn status(
        self,
        reports: &[(String, Result<StatusReport, String>)],
        expiries: &Expiries,
        tcp_use: &TcpUse,
        stores: &Stores,
    ) -> io::Result<()> {
        write(&match self.format {
            Format::Table | Format::Raw => text::status_table(reports).into_bytes(),
            Format::Json => {
                let value =
                    |(endpoint, report): &(String, Result<StatusReport, String>)| match report {
                        Ok(report) => {
                            let status = values::status(endpoint, report);
                            let status = stores.added_to(status, report.node);
                            let status = tcp_use.added_to(status, report.node);
                            expiries.added_to(status, report.node)
                        }
                        Err(error) => json!({ "endpoint": endpoint, "error": error }),
                    };
                json_line(&Value::Array(reports.iter().map(value).collect()))
            }
        })?;
        // Scripts count the rows and the columns of stdout.
        let notes = stores.lines().chain(expiries.line()).chain(tcp_use.line());
        for line in notes.filter(|_| self.format == Format::Table) {
            raft_server_operations::terminal::stderr::lines(line);
        }
        Ok(())
    }

    /// Prints what each endpoint waits for, whether it responds or not.
    pub(crate) fn explanations(
        self,
        reports: &[(String, Result<ExplanationReport, String>)],
    ) -> io::Result<()> {
        write(&match self.format {
            Format::Table | Format::Raw => explanation::text(reports).into_bytes(),
            Format::Json => json_line(&explanation::json(reports)),
        })
    }

    pub(crate) fn membership(self, report: &MembershipReport) -> io::Result<()> {
        write(&match self.format {
            Format::Table | Format::Raw => text::membership(report).into_bytes(),
            Format::Json => json_line(&values::membership(report)),
        })
    }

    pub(crate) fn settings(self, report: &SettingsReport) -> io::Result<()> {
        write(&match self.format {
            Format::Table | Format::Raw => settings::text(report).into_bytes(),
            Format::Json => json_line(&settings::json(report)),
        })
    }

    /// Prints the settings of the key-value store after a change.
    pub(crate) fn store_settings(self, settings: &[SettingReport]) -> io::Result<()> {
        write(&match self.format {
            Format::Table | Format::Raw => settings::rows(settings).into_bytes(),
            Format::Json => json_line(&json!({ "settings": settings::values(settings) })),
        })
    }

    pub(crate) fn settings_changed(self, version: LogIndex) -> io::Result<()> {
        write(&match self.format {
            Format::Raw => Vec::new(),
            Format::Table => format!("the settings have version {version}\n").into(),
            Format::Json => json_line(&json!({ "version": version.get() })),
        })
    }

    pub(crate) fn membership_changed(self, version: LogIndex) -> io::Result<()> {
        write(&match self.format {
            Format::Raw => Vec::new(),
            Format::Table => format!("the membership has version {version}\n").into(),
            Format::Json => json_line(&json!({ "version": version.get() })),
        })
    }
}
