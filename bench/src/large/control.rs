//! What the disk does to small synced writes beside large ones, without any node.

use std::fs::File;
use std::io::Write;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::anyhow;
use hdrhistogram::Histogram;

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
    /// Prints a row with the latencies of those, from the time at which each was due.
    pub(crate) fn control(self, dir: &Path) -> anyhow::Result<()> {
        let (mut large, mut log) = (tempfile::tempfile_in(dir)?, tempfile::tempfile_in(dir)?);
        let (begun, has_ended) = (Instant::now(), AtomicBool::new(false));
        let (written, micros) = thread::scope(|scope| {
            let appends = scope.spawn(|| append(&mut log, &has_ended));
            let written = self.write(&mut large).map(|()| begun.elapsed().as_secs_f64());
            has_ended.store(true, Ordering::Relaxed);
            (written, appends.join())
        });
        let (seconds, micros) = (written?, micros.map_err(|_| anyhow!("the appends panicked"))??);
        let mib = self.bytes >> 20;
        println!(
            "| control | {seconds:.1} | | {:.0} | {:.1} | {:.0} | | no nodes: {mib} MiB at {:.0} MiB/s |",
            micros.len() as f64 / seconds,
            micros.value_at_quantile(0.99) as f64 / 1e3,
            micros.max() as f64 / 1e3,
            mib as f64 / seconds,
        );
        Ok(())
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
fn append(log: &mut File, has_ended: &AtomicBool) -> anyhow::Result<Histogram<u64>> {
    let mut micros = Histogram::new(3)?;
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
        for begun in due {
            micros.record(u64::try_from(begun.elapsed().as_micros())?)?;
        }
        if is_last {
            return Ok(micros);
        }
    }
}
