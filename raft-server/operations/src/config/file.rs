//! Reads the configuration file.

use std::path::{Path, PathBuf};

use raft_server_protocol::program_name::PROGRAM;
use raft_server_protocol::settings::nearest;
use serde::Deserialize;
use toml::de::{DeTable, DeValue, Deserializer};

use super::member::MEMBER_KEYS;
use super::role::ROLE_KEYS;
use super::saved_text;
use super::settings::{KEYS, Settings};

/// A configuration file that cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum FileError {
    /// The file cannot be read.
    #[error("cannot read the configuration file {}: {source}", path.display())]
    Read {
        /// The file.
        path: PathBuf,
        /// The error of the system.
        source: std::io::Error,
    },
    /// The file is not TOML, or a value has the wrong type. The message shows the line.
    #[error("{}: {}", path.display(), detail.trim_end())]
    Malformed {
        /// Which file.
        path: PathBuf,
        /// The position and the fault.
        detail: String,
    },
    /// The file has an unknown key.
    #[error("{}, line {line}, column {column}: unknown key `{key}`{}", path.display(), hint(key, nearest, valid))]
    UnknownKey {
        /// Which file.
        path: PathBuf,
        /// The line, from 1.
        line: usize,
        /// The column, from 1.
        column: usize,
        /// The unknown key.
        key: String,
        /// The valid key that is most similar, if one is.
        nearest: Option<&'static str>,
        /// All valid keys of the table.
        valid: &'static [&'static str],
    },
}

fn hint(key: &str, nearest: &Option<&'static str>, valid: &[&str]) -> String {
    match nearest {
        _ if KEYS.contains(&key) => format!(
            "; the keys here are {}. As a setting of the node it belongs above all members and roles",
            valid.join(", ")
        ),
        Some(nearest) => format!("; did you mean `{nearest}`?"),
        None => format!("; the keys are {}", valid.join(", ")),
    }
}

/// A configuration file that has a table of the program. Only the program knows its types, so it is kept as text.
#[derive(Clone, Debug)]
pub(crate) struct ProgramTable {
    pub(super) name: &'static str,
    pub(super) path: PathBuf,
    pub(super) text: String,
}

impl ProgramTable {
    /// Removes the table from a parsed file. A setting of the node keeps its key, also in a program of that name.
    fn take(path: &Path, text: &str, file: &mut DeTable<'_>) -> Option<Self> {
        Self::take_named(PROGRAM.chosen().filter(|name| !KEYS.contains(name))?, path, text, file)
    }

    pub(super) fn take_named(
        name: &'static str,
        path: &Path,
        text: &str,
        file: &mut DeTable<'_>,
    ) -> Option<Self> {
        file.remove(name).map(|_| Self { name, path: path.to_owned(), text: text.to_owned() })
    }
}

/// Reads a file. Paths in it are relative to its directory.
pub fn read(path: &Path) -> Result<Settings, FileError> {
    Ok(read_whole(path)?.0)
}

/// As [`read`], with the table of the program.
pub(super) fn read_whole(path: &Path) -> Result<(Settings, Option<ProgramTable>), FileError> {
    let text = saved_text::read(path)
        .map_err(|source| FileError::Read { path: path.to_owned(), source })?;
    let (settings, of_program) = parse_whole(path, &text)?;
    Ok((settings.relative_to(path.parent().unwrap_or_else(|| Path::new(""))), of_program))
}

/// Reads the text of a file. `path` is for messages.
pub fn parse(path: &Path, text: &str) -> Result<Settings, FileError> {
    Ok(parse_whole(path, text)?.0)
}

fn parse_whole(path: &Path, text: &str) -> Result<(Settings, Option<ProgramTable>), FileError> {
    let malformed = |error| malformed(path, text, error);
    let mut table = DeTable::parse(text).map_err(malformed)?;
    let of_program = ProgramTable::take(path, text, table.get_mut());
    check_keys(path, text, table.get_ref(), KEYS)?;
    for (name, valid) in [("members", &MEMBER_KEYS[..]), ("roles", &ROLE_KEYS[..])] {
        let list = table.get_ref().iter().find(|(key, _)| key.get_ref() == name);
        let Some(DeValue::Array(list)) = list.map(|(_, value)| value.get_ref()) else { continue };
        for entry in list.iter() {
            if let DeValue::Table(entry) = entry.get_ref() {
                check_keys(path, text, entry, valid)?;
            }
        }
    }
    let settings = Settings::deserialize(Deserializer::from(table)).map_err(malformed)?;
    Ok((settings, of_program))
}

/// An error with its line.
pub(super) fn malformed(path: &Path, text: &str, mut error: toml::de::Error) -> FileError {
    error.set_input(Some(text));
    let detail = format!("{error}{}", quoting_hint(text, &error).unwrap_or_default());
    FileError::Malformed { path: path.to_owned(), detail }
}

/// The parser takes `files` for a misspelt `false`, and an address for a number with too many points.
fn quoting_hint(text: &str, error: &toml::de::Error) -> Option<String> {
    let line_start = text.get(..error.span()?.start)?.rfind('\n').map_or(0, |newline| newline + 1);
    let line = text[line_start..].lines().next()?;
    let (key, value) = line.split(" #").next()?.split_once('=')?;
    let (key, value) = (key.trim(), value.trim());
    let is_bare = !value.is_empty() && !value.contains(['"', '\'', '[', '{', '\\', ',', '#']);
    let quoted = format!("{key} = \"{value}\"");
    (is_bare && DeTable::parse(line).is_err() && DeTable::parse(&quoted).is_ok())
        .then(|| format!("if the value is text, write it in quotes: {quoted}"))
}

/// Refuses the first key, in the order of the file, that is not among the valid ones.
pub(super) fn check_keys(
    path: &Path,
    text: &str,
    table: &DeTable<'_>,
    valid: &'static [&'static str],
) -> Result<(), FileError> {
    let unknown = table
        .keys()
        .filter(|key| !valid.contains(&key.get_ref().as_ref()))
        .min_by_key(|key| key.span().start);
    let Some(unknown) = unknown else { return Ok(()) };
    let before = text.get(..unknown.span().start).unwrap_or(text);
    let line_start = before.rfind('\n').map_or(0, |newline| newline + 1);
    Err(FileError::UnknownKey {
        path: path.to_owned(),
        line: before.matches('\n').count() + 1,
        column: before.chars().count() - before[..line_start].chars().count() + 1,
        key: unknown.get_ref().escape_debug().to_string(),
        nearest: nearest(unknown.get_ref(), valid),
        valid,
    })
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::super::quantity::{Size, Span};
    use super::*;

    fn message(text: &str) -> String {
        parse(Path::new("node.toml"), text).unwrap_err().to_string()
    }

    #[test]
    fn unknown_key_is_located_and_a_similar_one_is_named() {
        assert_eq!(
            message("node_id = 1\nelection-timout = \"1s\"\n"),
            "node.toml, line 2, column 1: unknown key `election-timout`; did you mean `election_timeout`?"
        );
        assert_eq!(
            message("node_id = 1\n[[members]]\nid = 1\n  peeer = \"x\"\n"),
            "node.toml, line 4, column 3: unknown key `peeer`; did you mean `peer`?"
        );
        assert_eq!(
            message("[[roles]]\nclients = ['web']\nreads = ['a/']\n"),
            "node.toml, line 3, column 1: unknown key `reads`; did you mean `read`?"
        );
        let nothing_like_it = message("zzz = 1\n");
        assert!(nothing_like_it.contains("the keys are cluster_id, node_id"), "{nothing_like_it}");
    }

    /// That is where a line ends up that is appended to the file.
    #[test]
    fn setting_below_a_member_is_to_be_moved() {
        let text = message("node_id = 1\n[[members]]\nid = 1\nlog_store = 'files'\n");
        assert_eq!(
            text,
            "node.toml, line 4, column 1: unknown key `log_store`; the keys here are id, peer, client. \
             As a setting of the node it belongs above all members and roles"
        );
    }

    #[test]
    fn text_without_quotes_is_shown_with_them() {
        let text = message("node_id = 1\r\nlog_store = files # faster\r\n");
        assert!(
            text.ends_with("\nif the value is text, write it in quotes: log_store = \"files\""),
            "{text}"
        );
        assert!(message("[[members]]\npeer = 10.0.0.1:7001").ends_with("peer = \"10.0.0.1:7001\""));
        for other in [
            "node_id = 1\nnode_id = 2",
            "node_id = ",
            "data_dir = 'x",
            "data_dir = 5",
            "data_dir = /a#1",
            "data_dir = C:\\temp",
            "é",
        ] {
            assert!(!message(other).contains("if the value is text"), "{other}");
        }
    }

    #[test]
    fn value_of_the_wrong_type_is_shown_in_its_line() {
        let text = message("node_id = 1\nelection_timeout = \"soon\"\n");
        assert!(text.contains("line 2"), "{text}");
        assert!(text.contains("`soon` is not a duration"), "{text}");
        assert!(message("node_id = \"one\"").contains("line 1"));
        assert!(message("node_id = ").contains("line 1"));
    }

    #[test]
    fn values_have_units_and_paths_are_relative_to_the_file() {
        let text = "heartbeat_interval = '50ms'\nlimit_append_bytes = 4096\n\
                    limit_tail_bytes = '1MiB'\ntls_ca = 'ca.pem'\ndata_dir = '/data'";
        let settings =
            parse(Path::new("x"), text).unwrap().relative_to(Path::new("/etc/raft-server"));
        assert_eq!(settings.heartbeat_interval, Some(Span(Duration::from_millis(50))));
        assert_eq!(settings.limit_append_bytes, Some(Size(4096)));
        assert_eq!(settings.limit_tail_bytes, Some(Size(1 << 20)));
        assert_eq!(settings.tls_ca.as_deref(), Some(Path::new("/etc/raft-server/ca.pem")));
        assert_eq!(settings.data_dir.as_deref(), Some(Path::new("/data")));
    }
}
