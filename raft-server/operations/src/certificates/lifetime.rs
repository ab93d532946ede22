//! How long certificates are valid.

use std::str::FromStr;
use std::time::{Duration, SystemTime};

use raft_core::durations::{self, FORMS};
use time::OffsetDateTime;

const DAY_SECONDS: u64 = 24 * 3600;
const LIFETIME_MAX: Duration = Duration::from_secs(36_500 * DAY_SECONDS);
/// How long before its issue a certificate is valid: the clock of another machine may be behind.
const BACKDATED: Duration = Duration::from_secs(3600);

/// The time from the issue of a certificate to its expiry.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Lifetime(Duration);

impl Lifetime {
    /// That of the authorities of a new cluster.
    pub const OF_AUTHORITY: Self = Self(Duration::from_secs(3650 * DAY_SECONDS));

    /// The beginning and the end of a validity from now.
    pub fn validity(self) -> (OffsetDateTime, OffsetDateTime) {
        let now = now();
        (now - BACKDATED, now + self.0)
    }
}

impl FromStr for Lifetime {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let time = durations::parse(text).filter(|it| it.as_secs() > 0 && *it <= LIFETIME_MAX);
        time.map(Self).ok_or_else(|| format!("write a time from 1s to 36500d, as {FORMS}"))
    }
}

/// The present time, in whole seconds.
pub fn now() -> OffsetDateTime {
    let since = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    OffsetDateTime::UNIX_EPOCH + Duration::from_secs(since.as_secs())
}

/// The whole days until a time in seconds since 1970; negative once it has passed.
pub fn days_left(expires_unix: i64) -> i64 {
    expires_unix.saturating_sub(now().unix_timestamp()).div_euclid(DAY_SECONDS.cast_signed())
}

/// A time for people.
pub fn date(time: OffsetDateTime) -> String {
    format!("{} {:02}:{:02}:{:02} UTC", time.date(), time.hour(), time.minute(), time.second())
}

/// The end of a validity for people, with the days that are left.
pub fn expiry(time: OffsetDateTime) -> String {
    let left = match days_left(time.unix_timestamp()) {
        ..0 => "expired".to_owned(),
        0 => "less than a day left".to_owned(),
        1 => "1 day left".to_owned(),
        days => format!("{days} days left"),
    };
    format!("{} ({left})", date(time))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lifetime_has_a_unit_and_bounds() {
        assert_eq!("2d".parse(), Ok(Lifetime(Duration::from_secs(172_800))));
        assert_eq!("90m".parse(), Ok(Lifetime(Duration::from_secs(5400))));
        for wrong in ["", "90", "0d", "999ms", "-1d", "36501d", "1y", "999999999999999999d"] {
            assert!(wrong.parse::<Lifetime>().is_err(), "{wrong}");
        }
    }

    #[test]
    fn days_left_are_rounded_down() {
        let now = now().unix_timestamp();
        assert_eq!([-1, 4000, 90_000].map(|seconds| days_left(now + seconds)), [-1, 0, 1]);
    }
}
