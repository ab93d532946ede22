//! The flags that the command line, the variables or a file give.

use std::collections::BTreeMap;
use std::time::Duration;

use raft_server_protocol::settings::nearest;

use super::flag::{Flag, Kind, Value};
use super::table;

/// Flags with their values. The translation takes them out, so that none is lost unnoticed.
#[derive(Clone, Default, Debug)]
pub(super) struct Given {
    values: BTreeMap<&'static str, (&'static Flag, Value)>,
    /// What is to be logged.
    pub(super) notes: Vec<String>,
}

impl Given {
    /// Reads a command line as Go does. Returns `None` if it requests the help.
    pub(super) fn of_arguments(arguments: &[String]) -> Result<Option<Self>, String> {
        let (mut given, mut arguments) = (Self::default(), arguments.iter());
        while let Some(argument) = arguments.next() {
            if argument == "--" {
                return arguments.next().map_or(Ok(Some(given)), |word| Err(no_flag(word)));
            }
            let word = argument.strip_prefix("--").or_else(|| argument.strip_prefix('-'));
            let word = word.ok_or_else(|| no_flag(argument))?;
            let (name, value) =
                word.split_once('=').map_or((word, None), |(name, value)| (name, Some(value)));
            if ["h", "help"].contains(&name) {
                return Ok(None);
            }
            let flag = table::find(name).ok_or_else(|| unknown(name))?;
            let value = match value {
                Some(value) => value,
                None if flag.kind.needs_value() => {
                    arguments.next().ok_or_else(|| format!("--{name} needs a value"))?
                }
                None => "true",
            };
            given.set(flag, value).map_err(|fault| format!("--{name}: {fault}"))?;
        }
        Ok(Some(given))
    }

    /// Adds the variables `ETCD_*`. As in etcd, an empty one is not set, and none may repeat a flag.
    pub(super) fn add_variables(&mut self, variables: &[(String, String)]) -> Result<(), String> {
        let (mut added, mut unknown) = (Self::default(), Vec::new());
        for (variable, value) in variables.iter().filter(|(_, value)| !value.is_empty()) {
            let name = variable.strip_prefix("ETCD_").unwrap_or_default();
            let name = name.to_ascii_lowercase().replace('_', "-");
            // Images state their release in ETCD_VERSION.
            match table::find(&name).filter(|flag| flag.name != "version") {
                Some(flag) => added.set(flag, value).map_err(|it| format!("{variable}: {it}"))?,
                None => unknown.push(variable.as_str()),
            }
        }
        let twice = added.values.keys().copied().filter(|name| self.values.contains_key(name));
        let twice = twice.collect::<Vec<_>>().join(", ");
        if !twice.is_empty() {
            return Err(format!("set by a flag and by a variable: {twice}; remove one of the two"));
        }
        self.values.append(&mut added.values);
        if !unknown.is_empty() {
            // Without their values: scripts keep passwords in such variables.
            self.notes.push(format!("variables that are no flags of etcd: {}", unknown.join(", ")));
        }
        Ok(())
    }

    /// Replaces the value of a flag. An empty text removes it.
    pub(super) fn set(&mut self, flag: &'static Flag, text: &str) -> Result<(), String> {
        if flag.name == "feature-gates" {
            return items(text).iter().try_for_each(|item| self.set_gate(item));
        }
        match flag.kind.parse(text).map_err(|wanted| format!("`{text}` is not {wanted}"))? {
            Value::Text(text) if text.is_empty() && flag.name == "auth-token" => {
                return Err("an empty value, with which etcd refuses every password, is not supported: write \
                            `simple`, and add users with --no-password".to_owned());
            }
            Value::Text(text) if text.is_empty() => self.values.remove(flag.name),
            value @ (Value::Text(_) | Value::Number(_) | Value::Time(_) | Value::Switch(_)) => {
                self.values.insert(flag.name, (flag, value))
            }
        };
        Ok(())
    }

    fn set_gate(&mut self, item: &str) -> Result<(), String> {
        let (name, value) =
            item.split_once('=').ok_or_else(|| format!("write `{item}=true` or `{item}=false`"))?;
        let gate = table::all().find(|flag| flag.kind == Kind::Gate && flag.name == name.trim());
        self.set(gate.ok_or_else(|| format!("etcd has no feature gate `{name}`"))?, value.trim())
    }

    /// Whether a flag is given, other than as false. It is not taken.
    pub(super) fn has(&self, name: &str) -> bool {
        self.values.get(name).is_some_and(|(_, value)| *value != Value::Switch(false))
    }

    /// Takes all flags that are left.
    pub(super) fn rest(&mut self) -> Vec<(&'static Flag, Value)> {
        std::mem::take(&mut self.values).into_values().collect()
    }

    /// Takes a flag that has a text.
    pub(super) fn text(&mut self, name: &str) -> Option<String> {
        if let Value::Text(text) = self.take(name)? { Some(text) } else { None }
    }

    /// Takes a flag that has a list.
    pub(super) fn list(&mut self, name: &str) -> Option<Vec<String>> {
        self.text(name).map(|text| items(&text)).filter(|items| !items.is_empty())
    }

    /// Takes a flag that has a number.
    pub(super) fn number(&mut self, name: &str) -> Option<i64> {
        if let Value::Number(number) = self.take(name)? { Some(number) } else { None }
    }

    /// Takes a flag that has a duration. In etcd, 0 is the same as none.
    pub(super) fn time(&mut self, name: &str) -> Option<Duration> {
        let Value::Time(time) = self.take(name)? else { return None };
        Some(time).filter(|time| !time.is_zero())
    }

    /// Takes a boolean flag that is false by default.
    pub(super) fn is_on(&mut self, name: &str) -> bool {
        self.take(name) == Some(Value::Switch(true))
    }

    fn take(&mut self, name: &str) -> Option<Value> {
        self.values.remove(name).map(|(_, value)| value)
    }
}

/// The distinct items of a list with commas.
fn items(text: &str) -> Vec<String> {
    let mut items: Vec<String> = Vec::new();
    for item in text.split(',').map(str::trim).filter(|item| !item.is_empty()) {
        if !items.iter().any(|earlier| earlier == item) {
            items.push(item.to_owned());
        }
    }
    items
}

fn no_flag(word: &str) -> String {
    match word {
        "gateway" | "grpc-proxy" => format!("this program has no `{word}`: keep etcd for it"),
        "true" | "false" => format!("`{word}` is no flag: write a boolean as --flag={word}"),
        _ => format!("`{word}` is no flag"),
    }
}

fn unknown(name: &str) -> String {
    let names: Vec<_> = table::all().flat_map(Flag::names).collect();
    match nearest(name, &names) {
        Some(similar) => format!("etcd has no flag --{name}; did you mean --{similar}?"),
        None => format!("etcd has no flag --{name}; --help lists the flags"),
    }
}

#[cfg(test)]
impl Given {
    /// Of arguments that are separated by blanks.
    pub(super) fn of_line(line: &str) -> Result<Self, String> {
        let arguments: Vec<_> = line.split_whitespace().map(str::to_owned).collect();
        Self::of_arguments(&arguments)?.ok_or_else(|| "help".to_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn command_line_has_the_syntax_of_go() {
        let line = "-name x --name=a=b -data-dir -d --auto-tls -debug=F --cors= --max-txn-ops 7 \
                    --experimental-corrupt-check-time 1m --feature-gates CompactHashCheck=true --";
        let mut given = Given::of_line(line).unwrap();
        assert_eq!([given.text("name").unwrap(), given.text("data-dir").unwrap()], ["a=b", "-d"]);
        let switches = ["auto-tls", "debug", "CompactHashCheck"].map(|name| given.is_on(name));
        assert_eq!(switches, [true, false, true]);
        assert_eq!(given.number("max-txn-ops"), Some(7));
        assert_eq!(given.time("corrupt-check-time"), Some(Duration::from_secs(60)));
        assert!(given.rest().is_empty());
        for (line, error) in [
            ("--client-cert-auth false", "--flag=false"),
            ("--name", "needs a value"),
            ("--auth-token=", "refuses every password"),
            ("--cert-flie=a", "did you mean --cert-file"),
            ("--InitialCorruptCheck", "no flag"),
            ("--feature-gates=debug=true", "no feature gate"),
            ("--pre-vote=yes", "not true or false"),
            ("-- --debug", "is no flag"),
            ("-h", "help"),
        ] {
            let found = Given::of_line(line).unwrap_err();
            assert!(found.contains(error), "{line}: {found}");
        }
    }

    #[test]
    fn variable_sets_a_flag_that_is_not_on_the_command_line() {
        let variables = [
            ("ETCD_DATA_DIR", "d"),
            ("ETCD_NAME", ""),
            ("ETCD_VERSION", "3.5.0"),
            ("ETCD_ROOT_PASSWORD", "secret"),
        ];
        let variables = variables.map(|(name, value)| (name.to_owned(), value.to_owned()));
        let mut given = Given::of_line("--name a").unwrap();
        given.add_variables(&variables).unwrap();
        assert_eq!([given.text("name").unwrap(), given.text("data-dir").unwrap()], ["a", "d"]);
        let note = "variables that are no flags of etcd: ETCD_VERSION, ETCD_ROOT_PASSWORD";
        assert_eq!(given.notes, [note]);
        let both = Given::of_line("--data-dir e").unwrap().add_variables(&variables);
        assert!(both.unwrap_err().contains("by a flag and by a variable"));
    }
}
