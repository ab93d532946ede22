//! The settings of automatic compaction, in the syntax of etcd.

use std::str::FromStr;
use std::time::Duration;

use clap::ValueEnum;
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
#[error(
    "`{0}` is not a retention: write a time such as 30m or 1h30m, or a whole number of hours or revisions"
)]
pub struct RetentionError(String);

impl FromStr for CompactionRetention {
    type Err = RetentionError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let number = text.parse().ok().map(Self::Number);
        number.or_else(|| time(text).map(Self::Time)).ok_or_else(|| RetentionError(text.to_owned()))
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

/// The sum of one or more numbers with units.
fn time(text: &str) -> Option<Duration> {
    let is_of_number = |c: char| c.is_ascii_digit() || c == '.';
    let (mut rest, mut sum) = (text, Duration::ZERO);
    loop {
        let (number, after) = rest.split_at(rest.find(|c| !is_of_number(c))?);
        let (unit, after) = after.split_at(after.find(is_of_number).unwrap_or(after.len()));
        let seconds = match unit {
            "h" => 3600.0,
            "m" => 60.0,
            "s" => 1.0,
            "ms" => 1e-3,
            "us" | "µs" => 1e-6,
            "ns" => 1e-9,
            _ => return None,
        };
        let part = Duration::try_from_secs_f64(number.parse::<f64>().ok()? * seconds).ok()?;
        (rest, sum) = (after, sum.checked_add(part)?);
        if rest.is_empty() {
            return Some(sum);
        }
    }
}
