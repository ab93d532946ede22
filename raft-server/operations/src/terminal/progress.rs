//! The progress of a long command, for a person at a terminal.

use std::io::{self, IsTerminal, Write};
use std::time::{Duration, Instant};

use raft_core::ports::{SnapshotSource, StorageFailure};

/// The shortest time between two updates.
const INTERVAL: Duration = Duration::from_millis(100);
/// The columns of a bar.
const BAR_COLUMNS: u64 = 30;

/// Shows on stderr how far a command is, if that is a terminal: as a bar while the total is known.
/// Programs that read the result from stdout see nothing of it.
#[derive(Debug)]
pub struct Progress {
    what: String,
    started: Instant,
    /// The last update; `None` if nothing is shown.
    shown: Option<Instant>,
}

/// How far something is.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Reached {
    /// So many bytes, of about so many.
    Bytes(u64, Option<u64>),
    /// So many entries of the log, of so many.
    Entries(u64, u64),
    /// So many keys, of so many.
    Keys(u64, u64),
    /// So many milliseconds of a load, of so many; its current rate, and its errors so far.
    #[expect(missing_docs, reason = "the variant describes its fields")]
    Load { milliseconds: u64, of: u64, per_second: u64, errors: u64 },
}

impl Progress {
    /// Starts timing the work that `what` names.
    pub fn new(what: impl Into<String>) -> Self {
        let started = Instant::now();
        let shown = io::stderr().is_terminal().then_some(started);
        Self { what: what.into(), started, shown }
    }

    /// Whether it is shown.
    pub const fn is_shown(&self) -> bool {
        self.shown.is_some()
    }

    /// Shows how far the command is, unless that was shown a moment ago.
    pub fn update(&mut self, reached: Reached) {
        let Some(shown) = self.shown else { return };
        if shown.elapsed() < INTERVAL {
            return;
        }
        self.shown = Some(Instant::now());
        let text = line(&self.what, reached, self.started.elapsed());
        // The progress is a convenience: a failure to show it is ignored.
        let _ = write!(io::stderr(), "\r\x1b[K{text}");
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        if self.shown.is_some() {
            let _ = write!(io::stderr(), "\r\x1b[K");
        }
    }
}

/// A captured state that shows how much of it was read.
#[allow(missing_debug_implementations, reason = "its source has none")]
pub struct ShownSource<'a> {
    source: &'a mut dyn SnapshotSource,
    progress: Progress,
    read_bytes: u64,
    total_bytes: u64,
}

impl<'a> ShownSource<'a> {
    /// Shows the progress of reading `source`, under the name `what`.
    pub fn new(what: &'static str, source: &'a mut dyn SnapshotSource, total_bytes: u64) -> Self {
        Self { source, progress: Progress::new(what), read_bytes: 0, total_bytes }
    }
}

impl SnapshotSource for ShownSource<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> Result<usize, StorageFailure> {
        let length = self.source.read(buffer)?;
        self.read_bytes += length as u64;
        self.progress.update(Reached::Bytes(self.read_bytes, Some(self.total_bytes)));
        Ok(length)
    }
}

fn line(what: &str, reached: Reached, elapsed: Duration) -> String {
    match reached {
        Reached::Bytes(bytes, of) => {
            let rate = mib(bytes) / elapsed.as_secs_f64().max(0.001);
            let bar = of.map_or_else(String::new, |of| bar(bytes, of));
            let total = of.map_or_else(String::new, |of| format!(" of {:.1}", mib(of)));
            format!("{what}: {bar}{:.1}{total} MiB, {rate:.1} MiB/s", mib(bytes))
        }
        Reached::Entries(entries, of) => {
            format!("{what}: {}entry {entries} of {of}", bar(entries, of))
        }
        Reached::Keys(keys, of) => format!("{what}: {}{keys} of {of} keys", bar(keys, of)),
        Reached::Load { milliseconds, of, per_second, errors } => {
            format!("{what}: {}{per_second} requests/s, {errors} errors", bar(milliseconds, of))
        }
    }
}

/// A bar and the part in percent. Estimated totals may be too low: the end is shown by the end of the
/// command.
fn bar(reached: u64, of: u64) -> String {
    let part = |parts: u64| {
        let reached = u128::from(reached.min(of)) * u128::from(parts);
        usize::try_from(reached / u128::from(of.max(1))).unwrap_or_default()
    };
    let (filled, columns) = (part(BAR_COLUMNS), usize::try_from(BAR_COLUMNS).unwrap_or_default());
    format!("[{:columns$}] {} %, ", "=".repeat(filled), part(100))
}

fn mib(bytes: u64) -> f64 {
    f64::from(u32::try_from(bytes >> 10).unwrap_or(u32::MAX)) / 1024.0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn line_shows_a_bar_if_the_total_is_known() {
        let text = |reached| line("saving", reached, Duration::from_secs(2));
        assert_eq!(text(Reached::Bytes(3 << 20, None)), "saving: 3.0 MiB, 1.5 MiB/s");
        assert_eq!(
            text(Reached::Bytes(3 << 20, Some(12 << 20))),
            "saving: [=======                       ] 25 %, 3.0 of 12.0 MiB, 1.5 MiB/s"
        );
        assert_eq!(
            text(Reached::Entries(9, 8)),
            "saving: [==============================] 100 %, entry 9 of 8"
        );
        assert!(text(Reached::Entries(0, 0)).contains(" 0 %"));
    }
}
