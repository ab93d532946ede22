//! The rules for the log.

use super::findings::{Findings, Problem};
use crate::config::log::{LogFilter, LogOutputs, LogPlace, LogRotation, LogSettings};
use crate::config::settings::Settings;

/// What is logged, and where.
pub(super) fn checked(settings: &Settings, findings: &mut Findings) -> (LogSettings, LogOutputs) {
    let format = settings.log_format.unwrap_or_default();
    let filter = filter(settings.log_level.as_deref(), findings);
    let bytes_max = settings.log_rotation_bytes.map(|size| size.0).filter(|bytes| *bytes > 0);
    let rotation = bytes_max.map(|bytes_max| LogRotation {
        bytes_max,
        files_max: settings.log_rotation_files.filter(|files| *files > 0),
        age_max: settings.log_rotation_age.map(|span| span.0).filter(|age| !age.is_zero()),
    });
    let has_etcd_fields = settings.log_etcd_fields.unwrap_or_default();
    let outputs = LogOutputs { places: places(settings, findings), rotation, has_etcd_fields };
    (LogSettings { format, filter }, outputs)
}

fn filter(text: Option<&str>, findings: &mut Findings) -> LogFilter {
    let Some(text) = text else { return LogFilter::default() };
    text.parse().unwrap_or_else(|_| {
        findings.problems.push(Problem::LogLevel(text.to_owned()));
        LogFilter::default()
    })
}

fn places(settings: &Settings, findings: &mut Findings) -> Vec<LogPlace> {
    let Some(texts) = &settings.log_outputs else { return vec![LogPlace::Stderr] };
    if texts.0.is_empty() || texts.0.iter().any(String::is_empty) {
        let content = "stderr, stdout or a file";
        findings.problems.push(Problem::EmptyPath { key: "log_outputs", content });
    }
    let mut places = Vec::new();
    for place in texts.0.iter().map(|text| LogPlace::of(text)) {
        if !places.contains(&place) {
            places.push(place);
        }
    }
    places
}
