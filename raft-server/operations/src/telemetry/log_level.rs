//! The filter of the log, which an operator changes for a limited time while the node runs.

use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use raft_core::durations::Readable;
use raft_server_protocol::wire::{LogLevelChange, LogLevelReport};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep_until};

use crate::config::LogFilter;

/// The name by which log filters select this file.
const TARGET: &str = "raft_server::telemetry::log_level";

/// The longest time of a change. A detailed log that is forgotten fills a disk.
const TIME_MAX: Duration = Duration::from_secs(7 * 24 * 3600);
/// The longest filter.
const FILTER_BYTES_MAX: usize = 1024;

/// Makes the logging library use a filter.
type Apply = Box<dyn Fn(&LogFilter) + Send + Sync>;

/// The filter of the log.
pub struct LogLevel {
    configured: LogFilter,
    apply: Apply,
    changed: Mutex<Option<Changed>>,
}

/// A filter that is in force in place of the configured one.
struct Changed {
    filter: LogFilter,
    until: Instant,
    expiry: JoinHandle<()>,
}

impl LogLevel {
    /// The configured filter is in force.
    pub(super) fn new(configured: LogFilter, apply: Apply) -> Self {
        Self { configured, apply, changed: Mutex::default() }
    }

    /// What is in force, and for how long.
    pub fn report(&self) -> LogLevelReport {
        let changed = self.changed();
        let left = |changed: &Changed| changed.until.saturating_duration_since(Instant::now());
        LogLevelReport {
            filter: changed.as_ref().map_or(&self.configured, |it| &it.filter).to_string(),
            configured: self.configured.to_string(),
            seconds_left: changed.as_ref().map(|it| left(it).as_secs()),
        }
    }

    /// Makes a change that replaces any earlier one. Needs a runtime with timers.
    pub fn change(self: &Arc<Self>, client: &str, change: LogLevelChange) -> Result<(), String> {
        let LogLevelChange::Set { filter, seconds } = change else {
            self.reset(&mut self.changed());
            return Ok(());
        };
        let time = Duration::from_secs(seconds);
        if time.is_zero() || time > TIME_MAX {
            return Err(format!(
                "a filter cannot last {seconds} s: choose 1 s to 7 days, or set log_level in the configuration"
            ));
        }
        let filter = checked(&filter)?;
        let mut changed = self.changed();
        // Before the change, and as a warning: the new filter may hide it.
        tracing::warn!(target: TARGET, %filter, time = %Readable(time), client, "the filter of the log is changed");
        (self.apply)(&filter);
        let until = Instant::now() + time;
        let expiry = tokio::spawn(Arc::clone(self).expire(until));
        if let Some(replaced) = changed.replace(Changed { filter, until, expiry }) {
            replaced.expiry.abort();
        }
        Ok(())
    }

    async fn expire(self: Arc<Self>, until: Instant) {
        sleep_until(until).await;
        let mut changed = self.changed();
        // A task that is aborted after its sleep still runs.
        if changed.as_ref().is_some_and(|changed| changed.until == until) {
            self.reset(&mut changed);
        }
    }

    fn reset(&self, changed: &mut Option<Changed>) {
        let Some(changed) = changed.take() else { return };
        changed.expiry.abort();
        (self.apply)(&self.configured);
        tracing::info!(target: TARGET, filter = %self.configured, "the configured filter of the log is in force again");
    }

    fn changed(&self) -> MutexGuard<'_, Option<Changed>> {
        self.changed.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl fmt::Debug for LogLevel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LogLevel").field("configured", &self.configured).finish_non_exhaustive()
    }
}

/// The logging library takes an unknown word for the name of a module, so that a mistyped level would silence the
/// log. It also compiles regular expressions in `[...]`, which can take any time.
fn checked(text: &str) -> Result<LogFilter, String> {
    const EXAMPLE: &str = "write a level (error, warn, info, debug, trace), or a list such as \
                           info,raft_transport_quic=debug";
    if text.len() > FILTER_BYTES_MAX {
        return Err(format!("the filter is longer than {FILTER_BYTES_MAX} bytes: {EXAMPLE}"));
    }
    for directive in text.split(',') {
        let (module, level) = directive.split_once('=').unwrap_or(("all", directive));
        let is_name = |c: char| c.is_ascii_alphanumeric() || c == '_' || c == ':';
        let levels = ["off", "error", "warn", "info", "debug", "trace"];
        let is_level = levels.iter().any(|known| known.eq_ignore_ascii_case(level));
        if module.is_empty() || !module.chars().all(is_name) || !is_level {
            return Err(format!("`{directive}` is neither a level nor MODULE=LEVEL: {EXAMPLE}"));
        }
    }
    text.parse().map_err(|error| format!("{error}: {EXAMPLE}"))
}

#[cfg(test)]
mod tests {
    use tokio::task::yield_now;
    use tokio::time::advance;

    use super::*;

    /// A level, and the filters that it has applied.
    fn level() -> (Arc<LogLevel>, Arc<Mutex<Vec<String>>>) {
        let applied = Arc::<Mutex<Vec<String>>>::default();
        let record = Arc::clone(&applied);
        let apply = move |filter: &LogFilter| record.lock().unwrap().push(filter.to_string());
        (Arc::new(LogLevel::new(LogFilter::default(), Box::new(apply))), applied)
    }

    fn set(filter: &str, seconds: u64) -> LogLevelChange {
        LogLevelChange::Set { filter: filter.to_owned(), seconds }
    }

    #[tokio::test(start_paused = true)]
    async fn a_change_ends_after_its_own_time_and_not_after_that_of_an_earlier_one() {
        let (level, applied) = level();
        level.change("ops", set("debug", 10)).unwrap();
        level.change("ops", set("info,quinn=trace", 60)).unwrap();
        advance(Duration::from_secs(20)).await;
        yield_now().await;
        let report = level.report();
        assert_eq!((&*report.filter, report.seconds_left), ("info,quinn=trace", Some(40)));
        advance(Duration::from_secs(41)).await;
        yield_now().await;
        assert_eq!(level.report().seconds_left, None);
        assert_eq!(*applied.lock().unwrap(), ["debug", "info,quinn=trace", "info"]);
    }

    #[tokio::test]
    async fn invalid_changes_have_no_effect() {
        let (level, applied) = level();
        for filter in ["", "debgu", "info,", "=debug", "a[{b=(c+)+}]=debug", "info,quinn=loud"] {
            let refusal = level.change("ops", set(filter, 1)).unwrap_err();
            assert!(refusal.contains("write a level"), "{filter}: {refusal}");
        }
        for seconds in [0, u64::MAX] {
            assert!(level.change("ops", set("debug", seconds)).unwrap_err().contains("7 days"));
        }
        assert!(applied.lock().unwrap().is_empty());
    }
}
