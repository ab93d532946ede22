//! `status --watch`.

use std::time::Duration;

use clap::Args;
use raft_server_operations::process::signals::Signals;
use tokio::time::MissedTickBehavior;

use super::admin::AdminArgs;
use super::etcd_ports::OpenEtcd;
use super::outcome::{Ended, VerbError};
use super::statuses::Statuses;
use crate::duration_args::seconds_or_time;
use crate::output::{Format, Printer, Screen};

const INTERVAL_MIN: Duration = Duration::from_millis(100);
const INTERVAL_MAX: Duration = Duration::from_secs(3600);

#[derive(Args, Debug)]
pub(crate) struct StatusArgs {
    /// Show the status again at this interval, such as 500ms or 5s, until Ctrl-C [default: 2s]
    #[arg(
        long,
        value_name = "INTERVAL",
        num_args = 0..=1,
        default_missing_value = "2s",
        value_parser = interval
    )]
    pub(super) watch: Option<Duration>,
    #[command(flatten)]
    pub(super) cluster: AdminArgs,
}

/// Shows the status until a signal arrives or nobody reads it.
pub(super) async fn run(
    args: AdminArgs,
    interval: Duration,
    etcd: OpenEtcd,
) -> Result<Ended, VerbError> {
    let mut statuses = Statuses::new(args.open(etcd)?);
    let mut signals = Signals::install().map_err(VerbError::Runtime)?;
    let mut screen = if args.output() == Format::Json { None } else { Screen::open() };
    let printer = Printer::new(args.output());
    let mut ticks = tokio::time::interval(interval);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        let refreshed = async {
            ticks.tick().await;
            statuses.refresh(interval).await
        };
        let reports = tokio::select! {
            reports = refreshed => reports,
            _ = signals.next() => return Ok(Ended::Done),
        };
        let is_read = printer.watched_status(&reports, interval, screen.as_mut());
        if !is_read.map_err(VerbError::Print)? {
            return Ok(Ended::Done);
        }
    }
}

/// A duration with a unit, or a number of seconds as for `--timeout`.
pub(super) fn interval(text: &str) -> Result<Duration, String> {
    let interval = Some(seconds_or_time(text)?);
    let interval = interval.filter(|interval| (INTERVAL_MIN..=INTERVAL_MAX).contains(interval));
    interval.ok_or_else(|| "the interval must be 100ms to 60m".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A timer panics at an interval of zero.
    #[test]
    fn interval_has_a_unit_or_is_in_seconds_and_has_bounds() {
        assert_eq!(interval("500ms"), Ok(Duration::from_millis(500)));
        assert_eq!(interval("1.5"), Ok(Duration::from_millis(1500)));
        for wrong in ["0", "0s", "99ms", "61m", "soon", ""] {
            assert!(interval(wrong).is_err(), "{wrong}");
        }
    }
}
