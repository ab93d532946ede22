//! The rules for automatic compaction and the quota.

use std::time::Duration;

use raft_server_port::options::ServiceOptions;
use raft_server_protocol::settings::Retention;

use super::findings::{Findings, Problem, Warning};
use crate::config::auto_compaction::{CompactionMode, CompactionRetention};
use crate::config::settings::Settings;

/// Adds both to options that have the URLs of the member.
pub(super) fn history(settings: &Settings, options: &mut ServiceOptions, findings: &mut Findings) {
    let retention = settings.auto_compaction_retention.unwrap_or(CompactionRetention::Number(0));
    options.retention = match (settings.auto_compaction_mode.unwrap_or_default(), retention) {
        (CompactionMode::Periodic, CompactionRetention::Time(time)) => Retention::Period(time),
        (CompactionMode::Periodic, CompactionRetention::Number(hours)) => {
            Retention::Period(Duration::from_secs(hours.saturating_mul(3600)))
        }
        (CompactionMode::Revision, CompactionRetention::Number(kept)) => Retention::Revisions(kept),
        // etcd starts with that, and deployments have it.
        (CompactionMode::Revision, CompactionRetention::Time(time)) => {
            let kept = u64::try_from(time.as_nanos()).unwrap_or(u64::MAX);
            findings.warnings.extend((kept > 0).then_some(Warning::RevisionsAsTime(kept)));
            Retention::Revisions(kept)
        }
    };
    options.quota_bytes = settings.quota_bytes.map(|size| size.0).filter(|bytes| *bytes > 0);
    if options.quota_bytes.is_some() && options.client_urls.is_empty() {
        findings.problems.push(Problem::QuotaWithoutPort);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn checked(text: &str) -> (ServiceOptions, Findings) {
        let (mut options, mut findings) = (ServiceOptions::default(), Findings::default());
        history(&toml::from_str(text).unwrap(), &mut options, &mut findings);
        (options, findings)
    }

    #[test]
    fn retention_has_the_meaning_that_it_has_in_etcd() {
        let minutes = |minutes: u64| Retention::Period(Duration::from_secs(60 * minutes));
        assert_eq!(checked("").0.retention, Retention::ALL);
        for (mode, value, expected, warnings) in [
            ("periodic", "8", minutes(480), 0),
            ("periodic", "'8'", minutes(480), 0),
            ("periodic", "'1h30m'", minutes(90), 0),
            ("periodic", "'1d 90min'", minutes(1530), 0),
            ("periodic", "'.5h'", minutes(30), 0),
            ("revision", "'1000'", Retention::Revisions(1_000), 0),
            ("revision", "'1s'", Retention::Revisions(1_000_000_000), 1),
        ] {
            let text =
                format!("auto_compaction_mode = '{mode}'\nauto_compaction_retention = {value}");
            let (options, findings) = checked(&text);
            assert_eq!(
                (options.retention, findings.warnings.len()),
                (expected, warnings),
                "{text}"
            );
        }
        for wrong in ["", "-1", "1.5", "h", "1y", "1h30", "1e99h", "1ö", "99999999999999999999h"] {
            assert!(wrong.parse::<CompactionRetention>().is_err(), "{wrong}");
        }
    }

    #[test]
    fn quota_needs_the_port_that_disarms_its_alarm() {
        let (options, findings) = checked("quota_bytes = 0");
        assert_eq!((options.quota_bytes, findings.problems), (None, vec![]));
        assert_eq!(checked("quota_bytes = '1KiB'").1.problems, [Problem::QuotaWithoutPort]);
    }
}
