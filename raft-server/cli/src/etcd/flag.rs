//! A flag of etcd, and its values in Go's syntax.

use std::time::Duration;

use raft_core::durations;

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
            Self::Time => durations::parse(text)
                .map(Value::Time)
                .ok_or("a duration such as 500ms, 5s or 1h30m"),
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_read_as_go_reads_them() {
        for (text, value) in [("0", 0), ("-1", -1), ("0x1F", 31), ("010", 8), ("10_000", 10_000)] {
            assert_eq!(number(text), Some(value), "{text}");
        }
        for wrong in ["", "-", "1s", "0x", "0x-1", "--1", "99999999999999999999"] {
            assert_eq!(number(wrong), None, "{wrong}");
        }
    }

    #[test]
    fn duration_needs_a_unit_as_in_go() {
        assert_eq!(Kind::Time.parse("1d 30min"), Ok(Value::Time(Duration::from_secs(88_200))));
        assert!(Kind::Time.parse("5").is_err());
    }
}
