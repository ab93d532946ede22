//! When the requests of a load are due.

use std::num::NonZeroU32;
use std::time::Duration;

const NANOSECONDS_PER_SECOND: u128 = 1_000_000_000;

/// When requests are due.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Rate {
    /// At equal intervals, whatever has become of the earlier ones.
    PerSecond(NonZeroU32),
    /// As soon as a client has the response to its last one.
    Unlimited,
}

impl Rate {
    /// `None` if the rate is unlimited.
    pub const fn per_second(self) -> Option<u32> {
        match self {
            Self::PerSecond(rate) => Some(rate.get()),
            Self::Unlimited => None,
        }
    }

    /// The time from the start at which a request is due.
    pub fn due_at(self, request: u64) -> Option<Duration> {
        let rate = u128::from(self.per_second()?);
        let nanoseconds = u128::from(request) * NANOSECONDS_PER_SECOND / rate;
        Some(Duration::from_nanos(u64::try_from(nanoseconds).unwrap_or(u64::MAX)))
    }

    /// The number of requests that are due before this time from the start.
    pub fn due_before(self, time: Duration) -> Option<u64> {
        let rate = u128::from(self.per_second()?);
        let requests = (time.as_nanos() * rate).div_ceil(NANOSECONDS_PER_SECOND);
        Some(u64::try_from(requests).unwrap_or(u64::MAX))
    }
}
