//! A flag of etcd, and its values in Go's syntax.

use std::time::Duration;

/// A flag or feature gate of etcd, and what becomes of it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Flag {
    /// Without dashes.
    pub(super) name: &'static str,
    /// The name of the flag in earlier releases.
    pub(super) earlier: Option<&'static str>,
    pub(super) kind: Kind,
    pub(super) treatment: Treatment,
}

/// The type of a flag's value.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Kind {
    /// Text, or a list with commas.
    Text,
    Number,
    /// A duration with units.
    Time,
    /// A boolean, which is true without a value.
    Switch,
    /// A boolean in `--feature-gates`.
    Gate,
    /// It has any value or none.
    Obsolete,
}

/// What becomes of a flag.
#[derive(Clone, Copy, Debug)]
pub(super) enum Treatment {
    /// Its value is that of this setting.
    Setting(&'static str),
    /// The translation takes it, to this effect.
    Honoured(&'static str),
    /// It is logged, with this reason.
    NoEffect(&'static str),
    /// The node does not start, for this reason, unless the flag has one of these values.
    Refused(&'static [&'static str], &'static str),
}

/// The value of a flag.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Value {
    Text(String),
    Number(i64),
    Time(Duration),
    Switch(bool),
}

impl Flag {
    /// The same flag with a name of earlier releases.
    pub(super) const fn or(self, earlier: &'static str) -> Self {
        Self { earlier: Some(earlier), ..self }
    }

    /// The names that it has on the command line.
    pub(super) fn names(&self) -> impl Iterator<Item = &'static str> + use<> {
        (self.kind != Kind::Gate).then_some(self.name).into_iter().chain(self.earlier)
    }
}

impl Kind {
    /// Whether the next argument is its value, unless it has one behind `=`.
    pub(super) const fn needs_value(self) -> bool {
        matches!(self, Self::Text | Self::Number | Self::Time)
    }

    /// The error says what the text is not.
    pub(super) fn parse(self, text: &str) -> Result<Value, &'static str> {
        match self {
            Self::Text | Self::Obsolete => Ok(Value::Text(text.to_owned())),
            Self::Number => number(text).map(Value::Number).ok_or("a whole number"),
            Self::Time => {
                time(text).map(Value::Time).ok_or("a duration such as 500ms, 5s or 1h30m")
            }
            Self::Switch | Self::Gate => match text {
                "1" | "t" | "T" | "true" | "True" | "TRUE" => Ok(Value::Switch(true)),
                "0" | "f" | "F" | "false" | "False" | "FALSE" => Ok(Value::Switch(false)),
                _ => Err("true or false"),
            },
        }
    }
}

fn number(text: &str) -> Option<i64> {
    let (sign, digits) = text.split_at(usize::from(text.starts_with(['-', '+'])));
    let digits = digits.replace('_', "").to_ascii_lowercase();
    let prefixes = [("0x", 16), ("0o", 8), ("0b", 2), ("0", 8)];
    let prefixed = |(prefix, radix): (&str, u32)| {
        digits.strip_prefix(prefix).filter(|rest| !rest.is_empty()).map(|rest| (rest, radix))
    };
    let (digits, radix) = prefixes.into_iter().find_map(prefixed).unwrap_or((&digits, 10));
    let is_unsigned = !digits.starts_with(['-', '+']);
    i64::from_str_radix(&format!("{sign}{digits}"), radix).ok().filter(|_| is_unsigned)
}

/// Numbers with units, one behind the other.
fn time(text: &str) -> Option<Duration> {
    let is_digit = |char: char| char.is_ascii_digit() || char == '.';
    let (mut rest, mut sum) = (text.strip_prefix('+').unwrap_or(text), Duration::ZERO);
    if rest == "0" {
        return Some(sum);
    }
    loop {
        let (number, behind) = rest.split_at(rest.find(|char| !is_digit(char))?);
        let (unit, behind) = behind.split_at(behind.find(is_digit).unwrap_or(behind.len()));
        let seconds = match unit {
            "ns" => 1e-9,
            "us" | "\u{b5}s" | "\u{3bc}s" => 1e-6,
            "ms" => 1e-3,
            "s" => 1.0,
            "m" => 60.0,
            "h" => 3600.0,
            _ => return None,
        };
        let part = Duration::try_from_secs_f64(number.parse::<f64>().ok()? * seconds).ok()?;
        (rest, sum) = (behind, sum.checked_add(part)?);
        if rest.is_empty() {
            return Some(sum);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_and_durations_are_read_as_go_reads_them() {
        for (text, value) in [("0", 0), ("-1", -1), ("0x1F", 31), ("010", 8), ("10_000", 10_000)] {
            assert_eq!(number(text), Some(value), "{text}");
        }
        for wrong in ["", "-", "1s", "0x", "0x-1", "--1", "99999999999999999999"] {
            assert_eq!(number(wrong), None, "{wrong}");
        }
        for (text, millis) in [("0", 0), ("1h30m", 5_400_000), ("1.5s", 1500), ("2000\u{b5}s", 2)] {
            assert_eq!(time(text), Some(Duration::from_millis(millis)), "{text}");
        }
        for wrong in ["", "5", "s", "-1s", "1d", "1s5", "1..s", "99999999999999999999999h"] {
            assert_eq!(time(wrong), None, "{wrong}");
        }
    }
}
