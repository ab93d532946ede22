//! Whether the disk syncs so quickly that a table file costs less than a second write of its bytes.

use std::time::{Duration, Instant};

/// A disk is quick if a sync takes at most this long.
const QUICK_SYNC: Duration = Duration::from_millis(2);
/// A table file takes at least so many syncs in a row, and at most seven.
const TABLE_SYNCS: u32 = 4;
/// What the bytes of a write may add to its time on a busy machine: 50 MB a second.
const BYTE_NANOSECONDS: u64 = 20;
/// A longer write to the write-ahead log may have spent the time for its bytes on a slow sync, and proves nothing.
const QUICK_WRITE_MAX: Duration = Duration::from_micros(4_500);
/// A quick disk is slow after so many slow writes.
const SLOW_WRITES: u32 = 16;
/// A leader whose disk makes no progress steps down. So one sync of this length makes a disk slow for a while.
const STALLED_SYNC: Duration = Duration::from_millis(150);
const STALLED_TIME: Duration = Duration::from_secs(5);

/// Where a batch was made durable.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Destination {
    WriteAheadLog,
    TableFile,
}

/// What the times of recent writes show.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct SyncSpeed {
    /// Since the last quick write.
    slow_writes: u32,
    has_been_quick: bool,
    stalled_until: Option<Instant>,
}

impl SyncSpeed {
    pub(super) fn is_quick(&self, now: Instant) -> bool {
        self.slow_writes < SLOW_WRITES && self.stalled_until.is_none_or(|until| until <= now)
    }

    pub(super) fn on_written(&mut self, to: Destination, bytes: u64, began: Instant, now: Instant) {
        let is_table = to == Destination::TableFile;
        let (time, syncs) = (now - began, if is_table { TABLE_SYNCS } else { 1 });
        if time > syncs * STALLED_SYNC {
            self.stalled_until = Some(now + STALLED_TIME);
        }
        if time > syncs * QUICK_SYNC + Duration::from_nanos(bytes * BYTE_NANOSECONDS) {
            // The first sync after a start decides. A table file also waits for other threads, so one proves little.
            let weight = if self.has_been_quick || is_table { 1 } else { SLOW_WRITES };
            self.slow_writes = self.slow_writes.saturating_add(weight);
            // A single sync may still count as quick, and would bring the table files back at once.
            if is_table && self.slow_writes >= SLOW_WRITES {
                self.stalled_until = Some(now + STALLED_TIME);
            }
        } else if is_table || time <= QUICK_WRITE_MAX {
            (self.slow_writes, self.has_been_quick) = (0, true);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Destination::{TableFile, WriteAheadLog};
    use super::*;

    /// Whether the disk is quick after a write of so many KiB and milliseconds.
    fn after(speed: &mut SyncSpeed, to: Destination, kib: u64, milliseconds: u64) -> bool {
        let began = Instant::now();
        let now = began + Duration::from_millis(milliseconds);
        speed.on_written(to, kib << 10, began, now);
        speed.is_quick(now)
    }

    #[test]
    fn disk_with_slow_syncs_gets_no_table_file_at_any_size() {
        for milliseconds in [5, 20, 50] {
            let speed = &mut SyncSpeed::default();
            for kib in [0, 500, 520, 16_000] {
                assert!(!after(speed, WriteAheadLog, kib, milliseconds));
            }
            assert!(after(speed, WriteAheadLog, 1_000, 4), "it has become quick");
        }
    }

    #[test]
    fn quick_disk_is_slow_only_after_many_slow_writes() {
        let speed = &mut SyncSpeed::default();
        assert!(after(speed, TableFile, 8_000, 100), "its bytes explain the time");
        assert!((1..SLOW_WRITES).all(|_| after(speed, TableFile, 520, 20)));
        assert!(!after(speed, TableFile, 520, 20));
    }

    #[test]
    fn stalled_write_counts_for_a_while() {
        let speed = &mut SyncSpeed::default();
        let is_quick = [1, 200, 1].map(|time| after(speed, WriteAheadLog, 0, time));
        assert_eq!(is_quick, [true, false, false]);
        assert!(speed.is_quick(Instant::now() + 2 * STALLED_TIME));
    }
}
