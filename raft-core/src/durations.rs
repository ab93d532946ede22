//! Durations as text, for the flags, settings, logs and scenario files of all programs. Not part of the public API.

use core::fmt;
use core::time::Duration;

/// What [`parse`] accepts, for error messages.
pub const FORMS: &str =
    "a number with a unit, such as 300ms, 1.5s or 1h30m; the units are ns, us, ms, s, m, h and d";

/// The sum of one or more numbers with units. Blanks may stand around each of them, and `+` before the first.
/// A last number needs no unit if it is `0`. `None` for any other text, and for more than a `Duration` holds.
#[must_use]
pub fn parse(text: &str) -> Option<Duration> {
    let is_of_number = |c: char| c.is_ascii_digit() || c == '.';
    let text = text.trim();
    let (mut rest, mut sum) = (text.strip_prefix('+').unwrap_or(text), Duration::ZERO);
    while rest != "0" {
        let (number, after) = rest.split_at(rest.find(|c| !is_of_number(c))?);
        let (unit, after) = after.split_at(after.find(is_of_number).unwrap_or(after.len()));
        let seconds = number.parse::<f64>().ok()? * seconds_in(unit.trim())?;
        (rest, sum) = (after, sum.checked_add(Duration::try_from_secs_f64(seconds).ok()?)?);
        if rest.is_empty() {
            break;
        }
    }
    Some(sum)
}

/// As [`parse`], and a number without a unit is seconds.
#[must_use]
pub fn parse_or_seconds(text: &str) -> Option<Duration> {
    let text = text.trim();
    match (text.parse(), text.parse()) {
        // A float cannot hold every whole number.
        (Ok(whole), _) => Some(Duration::from_secs(whole)),
        (Err(_), Ok(seconds)) => Duration::try_from_secs_f64(seconds).ok(),
        (Err(_), Err(_)) => parse(text),
    }
}

/// A duration, displayed as a number with a unit: `1.5s`, `300ms`.
#[derive(Clone, Copy, Debug)]
pub struct Readable(pub Duration);

impl fmt::Display for Readable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.0, f)
    }
}

fn seconds_in(unit: &str) -> Option<f64> {
    match unit {
        "ns" => Some(1e-9),
        // The micro sign and the Greek letter, as in Go.
        "us" | "\u{b5}s" | "\u{3bc}s" => Some(1e-6),
        "ms" => Some(1e-3),
        "s" => Some(1.0),
        "m" | "min" => Some(60.0),
        "h" => Some(3600.0),
        "d" => Some(86_400.0),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_with_units_are_added() {
        for (text, nanos) in [
            ("0", 0),
            ("+0", 0),
            ("7ns", 7),
            ("500us 1\u{b5}s 2\u{3bc}s", 503_000),
            (".5ms", 500_000),
            (" 1. s ", 1_000_000_000),
            ("1m1min0", 120_000_000_000),
            ("+1d1.5h", 91_800_000_000_000),
        ] {
            let expected = Some(Duration::from_nanos(nanos));
            assert_eq!((parse(text), parse_or_seconds(text)), (expected, expected), "{text}");
        }
    }

    #[test]
    fn other_texts_and_overflows_are_refused() {
        let twice = "10000000000000000000s10000000000000000000s";
        let too_long = [twice, "999999999999999999d", "18446744073709551616", "1e400", "inf"];
        let malformed =
            ["", "+", "s", "-1s", "-1", "1h2", "1..s", "1 2s", "1y", "1S", "1\u{f6}", "NaN"];
        for text in too_long.into_iter().chain(malformed) {
            assert_eq!((parse(text), parse_or_seconds(text)), (None, None), "{text}");
        }
    }

    #[test]
    fn number_without_a_unit_is_seconds_only_on_request() {
        for (text, time) in [
            ("1.5", Duration::from_millis(1500)),
            ("1e3", Duration::from_secs(1000)),
            ("18446744073709551615", Duration::from_secs(u64::MAX)),
        ] {
            assert_eq!((parse(text), parse_or_seconds(text)), (None, Some(time)), "{text}");
        }
    }
}
