//! What the disk does to small synced writes beside large ones, without any node.

use std::fs::File;
use std::io::Write;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::anyhow;
use bench_kit::Figures;
use bench_kit::load::Latencies;

/// As the writes beside a step.
const INTERVAL: Duration = Duration::from_millis(5);
const RECORD_BYTES: usize = 256;
/// As a snapshot store between two syncs.
const PART_BYTES: usize = 2 << 20;

/// The bytes that the nodes wrote during a step.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Load {
    pub(crate) bytes: u64,
    pub(crate) time: Duration,
}

impl Load {
    /// Writes as many bytes at the same rate into one file, beside 200 synced appends a second to another one.
    /// Returns the time, and the figures of the appends, whose latencies count from when each was due.
    pub(crate) fn control(self, dir: &Path) -> anyhow::Result<(Duration, Figures)> {
        let (mut large, mut log) = (tempfile::tempfile_in(dir)?, tempfile::tempfile_in(dir)?);
        let (begun, has_ended) = (Instant::now(), AtomicBool::new(false));
        let (written, latencies) = thread::scope(|scope| {
            let appends = scope.spawn(|| append(&mut log, &has_ended));
            let written = self.write(&mut large).map(|()| begun.elapsed());
            has_ended.store(true, Ordering::Relaxed);
            (written, appends.join())
        });
        let (time, latencies) =
            (written?, latencies.map_err(|_| anyhow!("the appends panicked"))??);
        Ok((time, Figures::of(&latencies, time)))
    }

    fn write(self, file: &mut File) -> anyhow::Result<()> {
        let part = Vec::from_iter(std::iter::repeat_with(|| fastrand::u8(..)).take(PART_BYTES));
        let parts = u32::try_from(self.bytes.div_ceil(PART_BYTES as u64))?.max(1);
        let begun = Instant::now();
        for number in 1..=parts {
            file.write_all(&part)?;
            file.sync_data()?;
            thread::sleep((self.time * number / parts).saturating_sub(begun.elapsed()));
        }
        Ok(())
    }
}

/// One sync serves all appends that are due, as in a log.
fn append(log: &mut File, has_ended: &AtomicBool) -> anyhow::Result<Latencies> {
    let mut latencies = Latencies::default();
    let mut next = Instant::now();
    loop {
        thread::sleep(next.saturating_duration_since(Instant::now()));
        let is_last = has_ended.load(Ordering::Relaxed);
        let mut due = Vec::new();
        while next <= Instant::now() {
            due.push(next);
            next += INTERVAL;
        }
        log.write_all(&vec![b'b'; due.len() * RECORD_BYTES])?;
        log.sync_data()?;
        due.iter().for_each(|begun| latencies.record(begun.elapsed(), 1));
        if is_last {
            return Ok(latencies);
        }
    }
}
