//! The setting `log_store`.

use clap::ValueEnum;
use serde::Deserialize;

/// The store of a log.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, ValueEnum, Deserialize)]
#[value(rename_all = "lower")]
#[serde(rename_all = "lowercase")]
pub enum LogStoreKind {
    /// A RocksDB database.
    #[default]
    RocksDb,
    /// Files of its own.
    Files,
}
