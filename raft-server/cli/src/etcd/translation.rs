//! The settings that etcd's flags have become.

use std::time::Duration;

use raft_server_operations::config::Settings;
use toml::{Table, Value};

/// Settings as a configuration file has them.
#[derive(Default, Debug)]
pub(super) struct Translation {
    pub(super) table: Table,
    /// Each setting that is from a flag, with that flag.
    origins: Vec<(&'static str, &'static str)>,
}

impl Translation {
    /// Sets a setting because of a flag.
    pub(super) fn set(&mut self, key: &'static str, flag: &'static str, value: impl Into<Value>) {
        self.table.insert(key.to_owned(), value.into());
        self.origins.push((key, flag));
    }

    /// The same if there is a value.
    pub(super) fn set_some(
        &mut self,
        key: &'static str,
        flag: &'static str,
        value: Option<impl Into<Value>>,
    ) {
        if let Some(value) = value {
            self.set(key, flag, value);
        }
    }

    /// The settings, whose rules are not checked yet.
    pub(super) fn settings(&self) -> Result<Settings, String> {
        // One at a time, so that an error names its flag.
        for (key, flag) in &self.origins {
            let alone = self.table.get_key_value(*key).map(|(key, it)| (key.clone(), it.clone()));
            if let Err(error) = Table::from_iter(alone).try_into::<Settings>() {
                return Err(format!("--{flag}: {}", error.message()));
            }
        }
        self.table.clone().try_into().map_err(|error: toml::de::Error| error.to_string())
    }

    /// The flags of the settings that a message names.
    pub(super) fn origins_in(&self, message: &str) -> Vec<String> {
        let words: Vec<_> = message.split(|c: char| !c.is_alphanumeric() && c != '_').collect();
        let named = self.origins.iter().filter(|(key, _)| words.contains(key));
        named.map(|(key, flag)| format!("{key} is from --{flag}")).collect()
    }
}

/// A duration as a setting has it.
pub(super) fn span(time: Duration) -> String {
    format!("{}s", time.as_secs_f64())
}
