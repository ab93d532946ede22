//! The settings of automatic compaction, in the syntax of etcd.

use std::str::FromStr;
use std::time::Duration;

use clap::ValueEnum;
use raft_core::durations::{self, FORMS};
use serde::Deserialize;

use super::quantity::QuantityText;

/// The lines with which the configuration of a new cluster turns it on.
pub const AUTO_COMPACTION_OF_NEW_CLUSTERS: &str = "\n# Earlier states stay readable for this time, and watches can begin there. 0 keeps all.\n\
                                                   auto_compaction_retention = \"1h\"\n";

/// What the retention counts.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, ValueEnum, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum CompactionMode {
    /// Time.
    #[default]
    Periodic,
    /// Revisions.
    Revision,
}

/// How much history is kept.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Deserialize)]
#[serde(try_from = "QuantityText")]
pub enum CompactionRetention {
    /// Hours or revisions, by the mode.
    Number(u64),
    /// A time with units.
    Time(Duration),
}

/// A text that is no retention.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("`{0}` is not a retention: write a whole number of hours or revisions, or {forms}", forms = FORMS)]
pub struct RetentionError(String);

impl FromStr for CompactionRetention {
    type Err = RetentionError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let number = text.parse().ok().map(Self::Number);
        let time = || durations::parse(text).map(Self::Time);
        number.or_else(time).ok_or_else(|| RetentionError(text.to_owned()))
    }
}

impl TryFrom<QuantityText> for CompactionRetention {
    type Error = RetentionError;

    fn try_from(text: QuantityText) -> Result<Self, Self::Error> {
        match text {
            QuantityText::Number(number) => Ok(Self::Number(number)),
            QuantityText::Text(text) => text.parse(),
        }
    }
}
