//! The time of a core, and the driver's timer.

use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use raft_core::{Config, Timestamp};
use tokio::time::{Instant, Sleep};

use crate::error::StartError;
use crate::host::Host;

/// Measures the core's time, which begins when the node starts. It counts the time in which the
/// machine is suspended if [`Clock::COUNTS_SUSPENSION`]: a lease that did not end meanwhile would
/// outlast what the other nodes guarantee.
#[derive(Clone, Debug)]
pub(crate) struct Clock {
    host: Host,
    start: Duration,
}

impl Clock {
    /// Whether the time advances while the machine is suspended.
    pub(crate) const COUNTS_SUSPENSION: bool = cfg!(target_os = "linux");

    /// Checks that this system has the clock that the settings need.
    pub(crate) fn check(config: &Config) -> Result<(), StartError> {
        let is_usable = config.lease.is_none() || Self::COUNTS_SUSPENSION;
        is_usable.then_some(()).ok_or(StartError::LeaseWithoutClock)
    }

    pub(crate) fn start(host: Host) -> Self {
        Self { start: host.now(), host }
    }

    /// The machine that the clock belongs to.
    pub(crate) const fn host(&self) -> &Host {
        &self.host
    }

    pub(crate) fn now(&self) -> Timestamp {
        Timestamp(nanos(self.host.now().saturating_sub(self.start)))
    }

    /// The time at a reading of this machine's clock. A simulated machine has a clock of its own.
    pub(crate) fn at(&self, reading: Duration) -> Timestamp {
        let reading = if self.host.is_simulated() { self.host.now() } else { reading };
        Timestamp(nanos(reading.saturating_sub(self.start)))
    }

    /// As [`instant`](Self::instant), from a recent reading of both clocks.
    pub(crate) fn instant_from(
        &self,
        (now, instant): (Timestamp, Instant),
        timestamp: Timestamp,
    ) -> Instant {
        if self.host.is_simulated() {
            self.instant(timestamp)
        } else {
            instant + timestamp.since(now).min(DAY)
        }
    }

    /// The instant of `timestamp`, at most a day from now: a core without a deadline returns the
    /// largest timestamp, which exceeds what the runtime's timer accepts.
    pub(crate) fn instant(&self, timestamp: Timestamp) -> Instant {
        let reading = self.start.saturating_add(Duration::from_nanos(timestamp.0));
        Instant::now() + self.host.time_until(reading).min(DAY)
    }
}

const DAY: Duration = Duration::from_secs(24 * 3600);
/// A timer is put off only if it is further than this from now and from the deadline.
const NEAR: Duration = Duration::from_millis(10);

/// Wakes the driver at a deadline.
#[derive(Debug)]
pub(crate) struct Timer(Pin<Box<Sleep>>);

impl Timer {
    pub(crate) fn new() -> Self {
        Self(Box::pin(tokio::time::sleep(Duration::ZERO)))
    }

    /// Sets the timer to `deadline` or leaves it at an earlier instant: one early wake-up costs
    /// less than a reset in every cycle. But an idle follower would wake early again and again.
    pub(crate) fn set(&mut self, deadline: Instant) {
        if self.0.is_elapsed() || deadline < self.0.deadline() {
            self.0.as_mut().reset(deadline);
        } else if deadline > self.0.deadline() + NEAR && self.0.deadline() > Instant::now() + NEAR {
            // After a reset to a later instant, tokio still wakes a thread at the earlier one.
            self.0.set(tokio::time::sleep_until(deadline));
        }
    }

    pub(crate) fn poll(&mut self, context: &mut Context<'_>) -> Poll<()> {
        self.0.as_mut().poll(context)
    }
}

/// A duration in nanoseconds, at most `u64::MAX` (584 years).
pub(crate) fn nanos(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The clock is the one that a suspension of the machine advances: it is at least as far as the
    /// one that stands still meanwhile.
    #[cfg(target_os = "linux")]
    #[test]
    fn time_includes_the_suspension_of_the_machine() {
        let monotonic = rustix::time::clock_gettime(rustix::time::ClockId::Monotonic);
        let boot = Host::default().now();
        assert!(boot.as_secs() >= u64::try_from(monotonic.tv_sec).unwrap());
        assert!(boot <= Host::default().now());
    }

    #[tokio::test]
    async fn deadline_in_the_past_and_one_without_an_end_have_instants() {
        let clock = Clock::start(Host::default());
        let before = Instant::now();
        assert!(clock.instant(Timestamp(0)) <= Instant::now());
        let far = clock.instant(Timestamp(u64::MAX));
        assert!(far >= before + Duration::from_secs(24 * 3600));
    }
}
