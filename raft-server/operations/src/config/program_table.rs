//! The table of the configuration file that is named after the program, and has the program's own settings.

use std::path::Path;

use raft_server_protocol::program_name::PROGRAM;
use serde::de::value::Error as NoValue;
use serde::de::{DeserializeOwned, Deserializer, Error as _, Visitor};
use serde::{Deserialize, forward_to_deserialize_any};
use toml::Spanned;
use toml::de::{DeTable, DeValue, ValueDeserializer};

use super::file::{FileError, ProgramTable, check_keys, malformed};

/// Learns the keys of a struct from its request for them.
struct KeyProbe<'a>(&'a mut Option<&'static [&'static str]>);

impl ProgramTable {
    /// Its settings. Those that it lacks come from `defaults`, which [`decode_defaults`] has accepted.
    pub(crate) fn decode<T: DeserializeOwned>(&self, defaults: &str) -> Result<T, FileError> {
        let Self { name, path, text } = self;
        let malformed = |error| malformed(path, text, error);
        let file = DeTable::parse(text).map_err(malformed)?.into_inner().remove(*name);
        let value = file.expect("it was found in this text");
        let (span, value) = (value.span(), value.into_inner());
        if let DeValue::Table(table) = &value {
            keys_of::<T>().map_or(Ok(()), |valid| check_keys(path, text, table, valid))?;
        }
        let defaults = DeValue::Table(DeTable::parse(defaults).map_err(malformed)?.into_inner());
        let decoded = |depth| {
            let merged = Spanned::new(span.clone(), with_defaults(value.clone(), &defaults, depth));
            T::deserialize(ValueDeserializer::from(merged)).map_err(malformed)
        };
        // An inner table that names another variant of an enum replaces its default.
        decoded(usize::MAX).or_else(|error| decoded(1).map_err(|_| error))
    }

    /// For a program that declares no settings.
    pub(crate) fn refusal(&self) -> FileError {
        let detail = format!("this program has no settings of its own: remove [{}]", self.name);
        FileError::Malformed { path: self.path.clone(), detail }
    }
}

/// Adds the keys that a table lacks, down to this depth.
fn with_defaults<'a>(mut value: DeValue<'a>, defaults: &DeValue<'a>, depth: usize) -> DeValue<'a> {
    if let (DeValue::Table(table), DeValue::Table(defaults), 1..) = (&mut value, defaults, depth) {
        for (key, default) in defaults {
            let own = table.entry(key.clone()).or_insert_with(|| default.clone()).get_mut();
            *own = with_defaults(own.clone(), default.get_ref(), depth - 1);
        }
    }
    value
}

/// The settings of a file without the table. `defaults` is the content of such a table.
pub(crate) fn decode_defaults<T: DeserializeOwned>(defaults: &str) -> Result<T, String> {
    let keys = DeTable::parse(defaults).map_err(|error| error.to_string())?.into_inner();
    if DeTable::parse(&format!("[\"\"]\n{defaults}")).is_ok_and(|it| it.get_ref().len() > 1) {
        return Err("they have a table header: write dotted keys or inline tables".to_owned());
    }
    let checked = keys_of::<T>()
        .map_or(Ok(()), |valid| check_keys(Path::new("the text"), defaults, &keys, valid));
    checked.map_err(|error| error.to_string())?;
    toml::from_str(defaults).map_err(|error| error.to_string())
}

/// The table for a new configuration file. The defaults are comments, so that a later program can change them.
/// So is the header, since a script that appends the table would otherwise define it twice.
#[must_use]
pub fn new_table(defaults: &str) -> String {
    let commented = defaults.trim().lines().map(|line| match line.trim() {
        line if line.is_empty() || line.starts_with('#') => format!("{line}\n"),
        line => format!("# {line}\n"),
    });
    let lines: String = commented.collect();
    format!(
        "\n# The program's own settings, with their defaults. To set one, uncomment it and the header.\n\
         # [{PROGRAM}]\n{lines}"
    )
}

/// The section of the configuration reference about the table.
#[must_use]
pub fn table_reference(defaults: &str) -> String {
    let lines: String = defaults.trim().lines().map(|it| format!("{}\n", it.trim())).collect();
    format!(
        "\n## The table `[{PROGRAM}]`\n\nThese are the program's own settings, with their defaults. They have no \
         flags and no variables.\n\n```toml\n[{PROGRAM}]\n{lines}```\n"
    )
}

/// `None` unless `T` is a struct with a fixed set of keys.
fn keys_of<'a, T: Deserialize<'a>>() -> Option<&'static [&'static str]> {
    let mut keys = None;
    let _ = T::deserialize(KeyProbe(&mut keys));
    keys
}

impl<'de> Deserializer<'de> for KeyProbe<'_> {
    type Error = NoValue;

    fn deserialize_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value, NoValue> {
        Err(NoValue::custom("a probe has no value"))
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        keys: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, NoValue> {
        *self.0 = Some(keys);
        self.deserialize_any(visitor)
    }

    forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str string bytes byte_buf option unit unit_struct
        newtype_struct seq tuple tuple_struct map enum identifier ignored_any
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DEFAULTS: &str = "# The step of the clock.\ntick_ms = 100\nregion = 'north'";

    #[derive(Deserialize, PartialEq, Debug)]
    struct Own {
        tick_ms: u32,
        region: String,
    }

    fn decoded(text: &str) -> Result<Own, String> {
        let mut file = DeTable::parse(text).unwrap().into_inner();
        let table = ProgramTable::take_named("shop", Path::new("node.toml"), text, &mut file);
        assert!(!file.contains_key("shop"));
        table.unwrap().decode(DEFAULTS).map_err(|error| error.to_string())
    }

    #[test]
    fn file_overrides_the_defaults_key_by_key() {
        let own = |tick_ms| Ok(Own { tick_ms, region: "north".into() });
        assert_eq!(decode_defaults(DEFAULTS), own(100));
        for text in ["[shop]\r\ntick_ms = 5\r\n", "shop.tick_ms = 5", "shop = { tick_ms = 5 }"] {
            assert_eq!(decoded(text), own(5));
        }
        let written = new_table(DEFAULTS).replace(&format!("[{PROGRAM}]"), "[shop]");
        assert_eq!(decoded(&format!("{written}[shop]\ntick_ms = 5")), own(5));
        let written = written.replace("# [shop]", "[shop]");
        assert_eq!(decoded(&written), own(100));
        assert_eq!(decoded(&written.replace("# tick_ms = 100", "tick_ms = 5")), own(5));
    }

    #[test]
    fn inner_table_keeps_its_other_defaults_and_another_variant_replaces_the_default_one() {
        type Inner<T> = std::collections::BTreeMap<String, T>;
        fn decoded<T: DeserializeOwned>(text: &str, defaults: &str) -> T {
            let mut file = DeTable::parse(text).unwrap().into_inner();
            let table = ProgramTable::take_named("shop", Path::new("node.toml"), text, &mut file);
            table.unwrap().decode::<Inner<T>>(defaults).unwrap().remove("own").unwrap()
        }
        let limits: Inner<u8> = decoded("shop.own.a = 5", "own.a = 1\nown.b = 2");
        assert_eq!(Vec::from_iter(limits.into_values()), [5, 2]);
        assert_eq!(decoded::<Result<u8, u8>>("shop.own.Err = 5", "own.Ok = 1"), Err(5));
    }

    #[test]
    fn mistake_in_the_table_is_shown_with_its_line() {
        for (lines, expected) in [
            ("[shop]\ntick_mss = 5", "unknown key `tick_mss`; did you mean `tick_ms`?"),
            ("[shop]\nlease = true", "As a setting of the node it belongs above"),
            ("[shop]\ntick_ms = 'soon'", "expected u32"),
            ("\nshop = 5", "expected struct Own"),
        ] {
            let text = decoded(&format!("node_id = 1\n{lines}\n")).unwrap_err();
            assert!(text.starts_with("node.toml") && text.contains("line 3"), "{text}");
            assert!(text.contains(expected), "{text}");
        }
    }

    #[test]
    fn defaults_must_be_a_complete_table_without_a_header() {
        for (defaults, expected) in [
            ("tick_ms = 1", "missing field `region`"),
            ("tick_ms = 1\nregion = ''\nzone = 1", "unknown key `zone`"),
            ("[shop]\ntick_ms = 1", "table header"),
        ] {
            assert!(decode_defaults::<Own>(defaults).unwrap_err().contains(expected), "{defaults}");
        }
    }
}
