//! The configuration reference, made from the declared settings.

use raft_server_protocol::settings::names;

use super::program_kind::ProgramKind;
use super::setting::{DefaultValue, Group, Setting};
use super::settings::groups;

const INTRODUCTION: &str = "\
# Configuration reference

This page lists every setting of `raft-server serve`. `raft-server config reference` prints it, and
`raft-server check --config node.toml` validates a configuration and the files that it names.
";

const SYNTAX: &str = "
## Files, flags and variables

Each setting is a key in the TOML configuration file, a flag, and an environment variable. A flag
overrides the variable, and the variable overrides the file. Name the file with `--config` or
`RAFT_SERVER_CONFIG`. Relative paths in the file start from the file's directory.

Some settings can also be set cluster-wide at run time, with `raft-server settings`. A cluster-wide
value overrides each node's own value.

## Durations and sizes

A duration is a number with a unit, or a sum of such parts: `300ms`, `1.5h`, `90min`, `1h30m`, `1d`.
The units are `ns`, `us`, `ms`, `s`, `m` or `min`, `h` and `d` (24 hours). Every setting, variable
and flag that takes a duration accepts these forms. Zero needs no unit. Any other number without a
unit is refused, except in these places:

| where | a number without a unit means |
| --- | --- |
| `lease grant`, `--timeout`, `--ttl`, `--wait`, `status --watch`, `top --interval` | seconds |
| `auto_compaction_retention` | hours, or revisions in the mode `revision` |
| etcd's YAML configuration file | nanoseconds |
| etcd's `--heartbeat-interval` and `--election-timeout`, which take no unit | milliseconds |
| etcd's `--auth-token-ttl`, which takes no unit | seconds |

A size is a whole number of bytes, with or without a unit: `4096`, `64KiB`, `2MiB`, `1GiB`.

In the configuration file, put quotes around a value that has a unit: `election_timeout = \"500ms\"`.
";

/// The configuration reference as Markdown.
pub fn reference() -> String {
    reference_for(ProgramKind::KeyValue)
}

/// The part of it that a program of this kind has.
pub fn reference_for(kind: ProgramKind) -> String {
    let mut groups = groups();
    groups.iter_mut().for_each(|group| group.settings.retain(|setting| kind.has(setting.key)));
    groups.retain(|group| !group.settings.is_empty());
    let index: String = groups.iter().map(index_row).collect();
    let sections: String = groups.iter().map(group).collect();
    format!("{INTRODUCTION}\n| section | settings |\n| --- | --- |\n{index}{SYNTAX}{sections}")
}

fn index_row(group: &Group) -> String {
    let anchor = group.name.to_lowercase().replace(',', "").replace(' ', "-");
    let links: Vec<String> =
        group.settings.iter().map(|Setting { key, .. }| format!("[`{key}`](#{key})")).collect();
    format!("| [{}](#{anchor}) | {} |\n", group.name, links.join(", "))
}

fn group(group: &Group) -> String {
    let settings: Vec<String> = group.settings.iter().map(setting).collect();
    format!("\n## {}\n{}", group.name, settings.concat())
}

fn setting(setting: &Setting) -> String {
    let Setting { key, variable, kind, meaning, default, range } = setting;
    let default = match default {
        DefaultValue::Required => "required".to_owned(),
        DefaultValue::Value(value) => format!("`{value}`"),
        DefaultValue::Text(text) => text.clone(),
    };
    let toml_type = kind.toml_type();
    let flag = key.replace('_', "-");
    let meaning = if names().contains(key) {
        wrapped(&format!("{meaning} Can be set cluster-wide at run time."))
    } else {
        wrapped(meaning)
    };
    format!(
        "\n### `{key}`\n\n{meaning}\n\n\
         | type | default | allowed values | flag | variable |\n\
         | --- | --- | --- | --- | --- |\n\
         | {toml_type} | {default} | {range} | `--{flag}` | `{variable}` |\n"
    )
}

/// A text with line breaks, so that no line is longer than 100 columns.
fn wrapped(text: &str) -> String {
    const COLUMNS_MAX: usize = 100;
    let mut lines = vec![String::new()];
    for word in text.split(' ') {
        let line = lines.last_mut().expect("there is a first line");
        if line.is_empty() {
            line.push_str(word);
        } else if line.len() + 1 + word.len() <= COLUMNS_MAX {
            line.push(' ');
            line.push_str(word);
        } else {
            lines.push(word.to_owned());
        }
    }
    lines.join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn document_is_the_reference_of_this_program() {
        raft_server_fixtures::document::compare("docs/reference/configuration.md", &reference());
    }
}
