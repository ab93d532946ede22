//! etcd's configuration file.

use std::path::Path;

use raft_server_operations::config::saved_text;
use saphyr_parser::{Event, Parser, ScalarStyle};

use super::flag::{Flag, Kind};
use super::given::Given;
use super::table;

/// The longest file.
const BYTES_MAX: u64 = 1 << 20;

/// A key with its value. The items of a list are joined with commas.
struct Entry {
    line: usize,
    /// The key of the mapping that it is in.
    section: Option<String>,
    key: String,
    value: String,
}

/// Reads a file.
pub(super) fn read(path: &Path) -> Result<Given, String> {
    if path.metadata().is_ok_and(|it| it.len() > BYTES_MAX) {
        return Err(format!("{} has more than {BYTES_MAX} bytes", path.display()));
    }
    let text = saved_text::read(path)
        .map_err(|error| format!("cannot read --config-file {}: {error}", path.display()))?;
    parse(&text).map_err(|fault| format!("{}: {fault}", path.display()))
}

fn parse(text: &str) -> Result<Given, String> {
    let (mut given, mut unknown) = (Given::default(), Vec::new());
    for Entry { line, section, key, value } in entries(text)? {
        let at = |fault: &str| format!("line {line}: {key}: {fault}");
        match flag_of(section.as_deref(), &key) {
            _ if value.is_empty() => {}
            Some(flag) => given.set(flag, &as_flag(flag.kind, value)).map_err(|it| at(&it))?,
            None if section.is_some_and(|section| section.ends_with("-security")) => {
                if as_flag(Kind::Switch, value) != "false" {
                    return Err(at("this key of a security section is not supported"));
                }
            }
            None => unknown.push(key),
        }
    }
    if !unknown.is_empty() {
        given
            .notes
            .push(format!("keys of the file that are no flags of etcd: {}", unknown.join(", ")));
    }
    // Only the command line has to name both.
    if let Some(flag) = table::find("advertise-client-urls") {
        let urls = given.text(flag.name);
        given.set(flag, urls.as_deref().unwrap_or("http://localhost:2379"))?;
    }
    Ok(given)
}

fn flag_of(section: Option<&str>, key: &str) -> Option<&'static Flag> {
    let name = match (section, key) {
        (None, "config-file" | "version") => return None,
        (None, _) => key.to_owned(),
        (Some("client-transport-security"), "allowed-hostname") => format!("client-cert-{key}"),
        (Some("client-transport-security"), _) => key.to_owned(),
        (Some("peer-transport-security"), "allowed-cn" | "allowed-hostname") => {
            format!("peer-cert-{key}")
        }
        (Some("peer-transport-security"), _) => format!("peer-{key}"),
        (Some("socket-options"), _) => format!("socket-{key}"),
        (Some("discovery-config"), _) => format!("discovery-{key}"),
        (Some(_), _) => return None,
    };
    table::find(&name)
}

/// A value as the command line has it.
fn as_flag(kind: Kind, value: String) -> String {
    match (kind, value.to_ascii_lowercase().as_str()) {
        (Kind::Switch | Kind::Gate, "y" | "yes" | "on" | "true") => "true".to_owned(),
        (Kind::Switch | Kind::Gate, "n" | "no" | "off" | "false") => "false".to_owned(),
        (Kind::Time, number) if number.parse::<u64>().is_ok() => format!("{number}ns"),
        _ => value,
    }
}

/// The entries of the first document, without those whose value is a mapping.
fn entries(text: &str) -> Result<Vec<Entry>, String> {
    // The keys of the open mappings; the outermost has none.
    let mut sections: Vec<Option<String>> = Vec::new();
    let (mut entries, mut key, mut list) = (Vec::new(), None, None::<Vec<String>>);
    for event in Parser::new_from_str(text) {
        let (event, span) = event.map_err(|error| error.to_string())?;
        let line = span.start.line();
        let is_value = key.is_some() && list.is_none();
        let value = match event {
            Event::Nothing | Event::StreamStart | Event::DocumentStart(_) => continue,
            Event::DocumentEnd | Event::StreamEnd => break,
            Event::MappingStart(..) if is_value || sections.is_empty() => {
                sections.push(key.take());
                continue;
            }
            Event::MappingEnd => {
                sections.pop();
                continue;
            }
            Event::SequenceStart(..) if is_value => {
                list = Some(Vec::new());
                continue;
            }
            Event::SequenceEnd => list.take().unwrap_or_default().join(","),
            Event::Scalar(text, ScalarStyle::Plain, ..)
                if ["", "~", "null", "Null", "NULL"].contains(&&*text) =>
            {
                String::new()
            }
            Event::Scalar(text, ..) if !sections.is_empty() => text.into_owned(),
            Event::Alias(_) => return Err(format!("line {line}: write the value, not an alias")),
            Event::Scalar(..) | Event::MappingStart(..) | Event::SequenceStart(..) => {
                return Err(format!("line {line}: expected `key: value`"));
            }
        };
        if let Some(list) = &mut list {
            list.push(value);
        } else if let Some(key) = key.take() {
            entries.push(Entry { line, section: sections.get(1).cloned().flatten(), key, value });
        } else {
            key = Some(value);
        }
    }
    Ok(entries)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn file_has_sections_lists_and_nanoseconds() {
        let text = "name: 'a' # comment\nwal-dir:\ncipher-suites: [\n  X, Y\n]\nstrange: 1\n\
                    watch-progress-notify-interval: 5000000000\n\
                    client-transport-security:\n  cert-file: c\n  client-cert-auth: yes\n  allowed-cn:\n\
                    peer-transport-security:\n  cert-file: p\n  allowed-cn:\n    - m\n    - n\n\
                    max-txn-ops: 9\n";
        let mut given = parse(text).unwrap();
        let names =
            ["name", "cipher-suites", "cert-file", "peer-cert-file", "peer-cert-allowed-cn"];
        assert_eq!(names.map(|name| given.text(name).unwrap()), ["a", "X,Y", "c", "p", "m,n"]);
        assert_eq!(given.time("watch-progress-notify-interval"), Some(Duration::from_secs(5)));
        assert!(given.is_on("client-cert-auth"));
        assert_eq!(given.number("max-txn-ops"), Some(9));
        assert_eq!(given.text("advertise-client-urls").unwrap(), "http://localhost:2379");
        assert!(given.rest().is_empty());
        assert_eq!(given.notes, ["keys of the file that are no flags of etcd: strange"]);
        parse("# nothing\n").unwrap();
    }

    #[test]
    fn fault_of_the_file_is_named_with_its_line() {
        for (text, error) in [
            ("name: a\nmax-txn-ops: many", "line 2: max-txn-ops: `many` is not"),
            ("client-transport-security:\n  allowed-cn: [a]", "line 2: allowed-cn: this key"),
            ("a: &x 1\nname: *x", "line 2: write the value"),
            ("- a", "line 1: expected"),
            ("name: [[a]]", "line 1: expected"),
            ("name: 'a", "line 1"),
        ] {
            let found = parse(text).unwrap_err();
            assert!(found.contains(error), "{text}: {found}");
        }
    }
}
