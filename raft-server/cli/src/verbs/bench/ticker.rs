//! The progress of a load on stderr: a bar on a terminal, and otherwise a line from time to time.

use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use raft_server_operations::terminal::progress::{Progress, Reached};
use raft_server_operations::terminal::stderr::note;

use super::generator::Generator;

const TICK: Duration = Duration::from_millis(100);
/// The times over which the rate is taken, for a bar and for a line.
const WINDOW_OF_BAR: Duration = Duration::from_secs(1);
const WINDOW_OF_LINE: Duration = Duration::from_secs(5);

/// Shows how far a load is, and notices when this process does not get to run.
#[derive(Debug)]
pub(super) struct Ticker {
    /// A thread writes them: while stderr blocks, the load must still stop for a signal or a full disk.
    updates: SyncSender<Update>,
    writer: JoinHandle<()>,
    is_bar: bool,
    duration: Duration,
    /// The time from the start at which the current window began, and the successful requests until then.
    window: (Duration, u64),
    /// The rate of the last window.
    per_second: Option<u64>,
    delay_max: Duration,
}

#[derive(Debug)]
enum Update {
    Bar(Reached),
    Line(String),
}

impl Ticker {
    pub(super) fn new(duration: Duration) -> Self {
        let (progress, window) = (Progress::new("load"), (Duration::ZERO, 0));
        let ((updates, received), is_bar) = (sync_channel(2), progress.is_shown());
        let writer = std::thread::spawn(move || write_all(&received, progress));
        Self {
            updates,
            writer,
            is_bar,
            duration,
            window,
            per_second: None,
            delay_max: Duration::ZERO,
        }
    }

    /// Waits until the next update is due.
    pub(super) async fn tick(&mut self) {
        let start = Instant::now();
        tokio::time::sleep(TICK).await;
        self.delay_max = self.delay_max.max(start.elapsed().saturating_sub(TICK));
    }

    pub(super) fn show(&mut self, generator: &Generator) {
        let (elapsed, (succeeded, errors)) = (generator.elapsed(), generator.counts());
        let length = elapsed.saturating_sub(self.window.0);
        let current = (succeeded - self.window.1) * 1000 / whole_milliseconds(length).max(1);
        let is_bar = self.is_bar;
        if length >= if is_bar { WINDOW_OF_BAR } else { WINDOW_OF_LINE } {
            (self.window, self.per_second) = ((elapsed, succeeded), Some(current));
            if !is_bar {
                let (seconds, of) = (elapsed.min(self.duration).as_secs(), self.duration.as_secs());
                let line = format!("{seconds} of {of} s: {current} requests/s, {errors} errors");
                let _ = self.updates.try_send(Update::Line(line));
            }
        }
        let _ = self.updates.try_send(Update::Bar(Reached::Load {
            milliseconds: whole_milliseconds(elapsed),
            of: whole_milliseconds(self.duration),
            per_second: self.per_second.unwrap_or(current),
            errors,
        }));
    }

    /// Removes the bar, which waits for stderr. Returns the longest time by which a tick was late.
    pub(super) fn finish(self) -> Duration {
        drop(self.updates);
        let _ = self.writer.join();
        self.delay_max
    }
}

fn write_all(updates: &Receiver<Update>, mut progress: Progress) {
    for update in updates {
        match update {
            Update::Bar(reached) => progress.update(reached),
            Update::Line(line) => note(line),
        }
    }
}

fn whole_milliseconds(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}
