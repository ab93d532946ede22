//! Prints the results of requests about keys.

use std::io;
use std::time::Duration;

use raft_server_client::Client;
use raft_server_program::output::Format;
use raft_server_program::output::stdout::{json_line, write};
use raft_server_program::verbs::{ClusterArgs, VerbError};
use raft_server_protocol::commands::{
    Deleted, KeyValue, Projection, RangeResult, Revision, TxnOpResult, TxnResult,
};
use serde_json::{Value, json};

use super::{json as values, text};

#[derive(Clone, Copy, Debug)]
pub(crate) struct Printer {
    pub(super) format: Format,
}

/// A client, and the printer for its results.
pub(crate) fn connect(args: &ClusterArgs) -> Result<(Client, Printer), VerbError> {
    Ok((args.connection.connect()?, Printer { format: args.output }))
}

impl Printer {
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
