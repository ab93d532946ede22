//! Prints the results of requests in the format that the caller chose.

use std::io;
use std::path::Path;
use std::time::Duration;

use clap::ValueEnum;
use raft_core::ports::SnapshotMetadata;
use raft_core::{LogIndex, NodeId};
use raft_server_daemon::terminal::printable::printable;
use raft_server_protocol::commands::{
    Deleted, KeyValue, Projection, RangeResult, Revision, TxnOpResult, TxnResult,
};
use raft_server_protocol::wire::{
    ExplanationReport, MembershipReport, SettingReport, SettingsReport, StatusReport,
};
use raft_server_store::CapturedSummary;
use serde_json::{Value, json};

use super::expiries::Expiries;
use super::stdout::{json_line, write};
use super::stores::Stores;
use super::tcp_use::TcpUse;
use super::{explanation, json as values, settings, text};

/// The format of results.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, ValueEnum)]
pub(crate) enum Format {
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
pub(crate) struct Printer {
    pub(super) format: Format,
}

impl Printer {
    pub(crate) const fn new(format: Format) -> Self {
        Self { format }
    }

    pub(crate) fn put(self, revision: Revision, prev: Option<&KeyValue>) -> io::Result<()> {
        write(&match self.format {
            Format::Table => {
                let mut text = format!("done at revision {revision}\n");
                if let Some(prev) = prev {
                    text +=
                        &format!("before:\n{}", text::key_table([prev], Projection::KeysAndValues));
                }
                text.into_bytes()
            }
            Format::Json => json_line(&json!({
                "revision": revision.get(),
                "prev": prev.map(|prev| values::key_value(prev, Projection::KeysAndValues)),
            })),
            Format::Raw => prev.map_or_else(Vec::new, |prev| prev.value.to_vec()),
        })
    }

    /// Prints the result of a read of one key that does not exist.
    pub(crate) fn nothing(self, revision: Revision, age: Option<Duration>) -> io::Result<()> {
        match self.format {
            Format::Json => {
                self.range(revision, &RangeResult::default(), Projection::KeysAndValues, age)
            }
            Format::Table | Format::Raw => Ok(()),
        }
    }

    /// Prints keys. `age` is how old the state may be, if the request limits that.
    pub(crate) fn range(
        self,
        revision: Revision,
        found: &RangeResult,
        projection: Projection,
        age: Option<Duration>,
    ) -> io::Result<()> {
        write(&match self.format {
            Format::Table | Format::Raw if projection == Projection::CountOnly => {
                format!("{}\n", found.count.unwrap_or_default()).into_bytes()
            }
            Format::Table => text::key_table(&found.kvs, projection).into_bytes(),
            Format::Json => {
                let mut value = values::range(revision, found, projection);
                if let Some(age) = age {
                    value["age_ms"] = json!(age.as_millis());
                }
                json_line(&value)
            }
            Format::Raw => found.kvs.iter().flat_map(|kv| kv.value.clone()).collect(),
        })
    }

    pub(crate) fn deleted(self, revision: Revision, deleted: &Deleted) -> io::Result<()> {
        write(&match self.format {
            Format::Table => text::deleted_text(revision, deleted).into_bytes(),
            Format::Json => {
                let mut value = values::deleted(deleted);
                value["revision"] = revision.get().into();
                json_line(&value)
            }
            Format::Raw => deleted.prev_kvs.iter().flat_map(|kv| kv.value.clone()).collect(),
        })
    }

    pub(crate) fn txn(
        self,
        revision: Revision,
        result: &TxnResult,
        is_conditional: bool,
    ) -> io::Result<()> {
        write(&match self.format {
            Format::Table => text::txn_text(revision, result, is_conditional).into_bytes(),
            Format::Json => {
                let results: Vec<Value> = result.results.iter().map(values::txn_op).collect();
                json_line(&json!({
                    "revision": revision.get(),
                    "succeeded": result.succeeded,
                    "results": results,
                }))
            }
            Format::Raw => txn_values(result),
        })
    }

    pub(crate) fn compacted(self, revision: Revision) -> io::Result<()> {
        write(&match self.format {
            Format::Raw => Vec::new(),
            Format::Table => format!("compacted; the store is at revision {revision}\n").into(),
            Format::Json => json_line(&json!({ "revision": revision.get() })),
        })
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

    pub(crate) fn saved(self, path: &Path, metadata: &SnapshotMetadata) -> io::Result<()> {
        write(&match self.format {
            Format::Table => text::saved(path, metadata).into_bytes(),
            Format::Json => {
                let mut value = values::snapshot(metadata);
                value["file"] = path.display().to_string().into();
                json_line(&value)
            }
            Format::Raw => format!("{}\n", path.display()).into_bytes(),
        })
    }

    pub(crate) fn snapshot(
        self,
        metadata: &SnapshotMetadata,
        summary: &CapturedSummary,
    ) -> io::Result<()> {
        write(&match self.format {
            Format::Table | Format::Raw => text::snapshot(metadata, summary).into_bytes(),
            Format::Json => {
                let mut value = values::snapshot(metadata);
                value["cluster"] = summary.cluster.to_string().into();
                value["revision"] = summary.revision.get().into();
                value["keys"] = summary.keys.into();
                value["superseded"] = summary.superseded.into();
                value["sessions"] = summary.sessions.into();
                json_line(&value)
            }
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
            raft_server_daemon::terminal::stderr::lines(line);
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

fn txn_values(result: &TxnResult) -> Vec<u8> {
    let mut bytes = Vec::new();
    for result in &result.results {
        if let TxnOpResult::Range(found) = result {
            bytes.extend(found.kvs.iter().flat_map(|kv| kv.value.clone()));
        }
    }
    bytes
}
