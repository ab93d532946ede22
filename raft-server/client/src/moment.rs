//! A point in time whose age includes the time in which the machine was suspended.

use std::time::Duration;

use tokio::time::Instant;

/// Timers do not run while the machine is suspended, but leases expire meanwhile.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Moment {
    instant: Instant,
    suspended: Duration,
}

impl Moment {
    pub(crate) fn now() -> Self {
        Self { instant: Instant::now(), suspended: suspended() }
    }

    /// How long it takes from now until the moment has this age.
    pub(crate) fn until_age(self, age: Duration) -> Duration {
        // The two clocks are not read at once, and that must not count.
        let suspended = Some(suspended().saturating_sub(self.suspended));
        let suspended =
            suspended.filter(|it| *it >= Duration::from_millis(100)).unwrap_or_default();
        age.saturating_sub(self.instant.elapsed() + suspended)
    }
}

/// For how long the machine was suspended since it was booted.
#[cfg(target_os = "linux")]
fn suspended() -> Duration {
    use rustix::time::{ClockId, clock_gettime};

    let read = |clock| Duration::try_from(clock_gettime(clock)).unwrap_or_default();
    // In this order, a pause of the thread between the readings makes the result lower and never higher.
    read(ClockId::Boottime).saturating_sub(read(ClockId::Monotonic))
}

#[cfg(not(target_os = "linux"))]
const fn suspended() -> Duration {
    Duration::ZERO
}
