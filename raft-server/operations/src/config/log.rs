//! The settings of the log.

use std::fmt;
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::time::Duration;

use clap::ValueEnum;
use serde::Deserialize;
use tracing_subscriber::EnvFilter;
use tracing_subscriber::filter::ParseError;

/// The format and the filter of log lines.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LogSettings {
    /// The format.
    pub format: LogFormat,
    /// The filter.
    pub filter: LogFilter,
}

/// Where log lines go.
#[derive(Clone, Debug)]
pub(crate) struct LogOutputs {
    /// At least one, and none twice.
    pub(crate) places: Vec<LogPlace>,
    pub(crate) rotation: Option<LogRotation>,
    /// Whether lines in JSON also have the fields that etcd's lines have.
    pub(crate) has_etcd_fields: bool,
}

/// One output of the log.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum LogPlace {
    Stderr,
    Stdout,
    File(PathBuf),
}

/// When a log file is rotated, and which rotated files are kept.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LogRotation {
    pub(crate) bytes_max: u64,
    pub(crate) files_max: Option<usize>,
    pub(crate) age_max: Option<Duration>,
}

impl LogPlace {
    /// Reads an item of `log_outputs`.
    pub(super) fn of(text: &str) -> Self {
        match text {
            "stderr" => Self::Stderr,
            "stdout" => Self::Stdout,
            path => Self::File(path.into()),
        }
    }
}

/// Makes an item of `log_outputs` that is a path relative to a directory. An empty one stays empty.
pub(super) fn rebase_output(text: &mut String, directory: &Path) {
    if let LogPlace::File(path) = LogPlace::of(text)
        && !text.is_empty()
    {
        *text = directory.join(path).display().to_string();
    }
}

/// The format of log lines.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, ValueEnum, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum LogFormat {
    /// Text.
    #[default]
    Text,
    /// One JSON object a line.
    Json,
}

/// A filter such as `info` or `info,raft_server=debug`, known to be valid.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LogFilter(String);

impl LogFilter {
    /// The filter in the form of the logging library.
    pub(crate) fn to_env_filter(&self) -> EnvFilter {
        parse(&self.0).expect("the filter was checked when it was made")
    }
}

impl Default for LogFilter {
    fn default() -> Self {
        Self("info".to_owned())
    }
}

impl FromStr for LogFilter {
    type Err = ParseError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        parse(text).map(|_| Self(text.to_owned()))
    }
}

impl fmt::Display for LogFilter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

fn parse(text: &str) -> Result<EnvFilter, ParseError> {
    EnvFilter::builder().parse(text)
}
