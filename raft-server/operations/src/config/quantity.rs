//! Durations and sizes with units: `300ms`, `1.5s`, `64KiB`.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use raft_core::durations::{self, FORMS};
use serde::Deserialize;

/// About 136 years. Longer times are read as this one: a node multiplies them, and adds them to its clock.
const SPAN_MAX: Duration = Duration::from_secs(1 << 32);

/// A duration with units, such as `300ms` or `1h30m`: `ns`, `us`, `ms`, `s`, `m`, `h` or `d`. Zero needs none.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Deserialize)]
#[serde(try_from = "QuantityText")]
pub struct Span(pub Duration);

/// A number of bytes, with or without a unit: `B`, `KiB`, `MiB`, `GiB`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Deserialize)]
#[serde(try_from = "QuantityText")]
pub struct Size(pub u64);

/// A text that is not a quantity.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum QuantityError {
    /// The text is not a duration.
    #[error("`{0}` is not a duration: write {forms}", forms = FORMS)]
    Span(String),
    /// The text is not a size.
    #[error("`{0}` is not a size: write bytes as a number, or with a unit, such as 64KiB or 2MiB")]
    Size(String),
}

impl FromStr for Span {
    type Err = QuantityError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let time = durations::parse(text).ok_or_else(|| QuantityError::Span(text.to_owned()))?;
        Ok(Self(time.min(SPAN_MAX)))
    }
}

impl FromStr for Size {
    type Err = QuantityError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let error = || QuantityError::Size(text.to_owned());
        let (number, unit) = split(text);
        let bytes_of_unit: u64 = match unit {
            "" | "B" => 1,
            "KiB" => 1 << 10,
            "MiB" => 1 << 20,
            "GiB" => 1 << 30,
            _ => return Err(error()),
        };
        let number: u64 = number.parse().map_err(|_| error())?;
        number.checked_mul(bytes_of_unit).map(Self).ok_or_else(error)
    }
}

/// A quantity in a file: a bare number or a text with a unit.
#[derive(Deserialize)]
#[serde(
    untagged,
    expecting = "expected a whole number that is not negative, or a number with a unit in quotes"
)]
pub(super) enum QuantityText {
    Number(u64),
    Text(String),
}

impl TryFrom<QuantityText> for Span {
    type Error = QuantityError;

    fn try_from(text: QuantityText) -> Result<Self, Self::Error> {
        match text {
            QuantityText::Number(number) => number.to_string().parse(),
            QuantityText::Text(text) => text.parse(),
        }
    }
}

impl TryFrom<QuantityText> for Size {
    type Error = QuantityError;

    fn try_from(text: QuantityText) -> Result<Self, Self::Error> {
        match text {
            QuantityText::Number(bytes) => Ok(Self(bytes)),
            QuantityText::Text(text) => text.parse(),
        }
    }
}

impl fmt::Display for Span {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let milliseconds = self.0.as_millis();
        match milliseconds {
            0 if !self.0.is_zero() => write!(f, "{}us", f64::from(self.0.subsec_nanos()) / 1e3),
            _ if milliseconds.is_multiple_of(1000) => write!(f, "{}s", milliseconds / 1000),
            _ => write!(f, "{milliseconds}ms"),
        }
    }
}

impl fmt::Display for Size {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const UNITS: [(&str, u64); 3] = [("GiB", 1 << 30), ("MiB", 1 << 20), ("KiB", 1 << 10)];
        let bytes = self.0;
        match UNITS.iter().find(|(_, unit)| bytes >= *unit && bytes.is_multiple_of(*unit)) {
            Some((name, unit)) => write!(f, "{}{name}", bytes / unit),
            None => write!(f, "{bytes}"),
        }
    }
}

/// Splits a text after its digits.
fn split(text: &str) -> (&str, &str) {
    let text = text.trim();
    let end = text.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(text.len());
    let (number, unit) = text.split_at(end);
    (number, unit.trim())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn longest_duration_can_be_multiplied_and_added_to_the_clock() {
        let Span(time) = "18000000000000000000s".parse().unwrap();
        assert!(std::time::Instant::now().checked_add(1000 * time).is_some());
    }

    #[test]
    fn zero_is_a_duration_without_a_unit_also_in_a_file() {
        let in_file = |value: toml::Value| value.try_into::<Span>().ok();
        assert_eq!("0".parse(), Ok(Span(Duration::ZERO)));
        assert_eq!(in_file(0.into()), Some(Span(Duration::ZERO)));
        assert_eq!(in_file(300.into()), None);
    }

    #[test]
    fn size_without_a_unit_is_in_bytes() {
        assert_eq!("4096".parse(), Ok(Size(4096)));
        assert_eq!("64KiB".parse(), Ok(Size(65536)));
        assert_eq!("2 MiB".parse(), Ok(Size(2 << 20)));
        for wrong in
            ["", "KiB", "1.5MiB", "10 parsecs", "99999999999999999999", "18446744073709551615GiB"]
        {
            assert_eq!(wrong.parse::<Size>(), Err(QuantityError::Size(wrong.to_owned())));
        }
    }

    #[test]
    fn quantities_are_printed_in_the_largest_exact_unit() {
        for text in ["300ms", "5s", "0s", "500us"] {
            assert_eq!(text.parse::<Span>().unwrap().to_string(), text);
        }
        for text in ["4096", "64KiB", "2MiB", "1GiB"] {
            let size: Size = text.parse().unwrap();
            assert_eq!(size.to_string().parse(), Ok(size));
        }
        assert_eq!(Size(1 << 20).to_string(), "1MiB");
        assert_eq!(Size(1000).to_string(), "1000");
    }
}
