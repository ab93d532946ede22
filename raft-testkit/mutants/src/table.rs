//! The list of mistakes, and the changes that make them.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use serde::Deserialize;

/// The content of `mutants.toml`.
#[derive(Deserialize, Debug)]
#[serde(deny_unknown_fields)]
pub(crate) struct Table {
    pub(crate) mutants: Vec<Mutant>,
    pub(crate) changes: Vec<Change>,
}

/// A mistake.
#[derive(Deserialize, Debug)]
#[serde(deny_unknown_fields)]
pub(crate) struct Mutant {
    pub(crate) name: String,
    /// What it does, in words.
    pub(crate) mistake: String,
    /// Whether it is made in the host, so that whole nodes have to run.
    #[serde(default)]
    pub(crate) in_host: bool,
    /// Whether it needs a call of a port that fails, so that whole nodes have to run under a test's control.
    #[serde(default)]
    pub(crate) under_control: bool,
    /// Whether it is made in a host of many groups, so that those have to run.
    #[serde(default)]
    pub(crate) in_groups: bool,
    /// Whether it is made in a split, a merge or a move, so that shards have to run.
    #[serde(default)]
    pub(crate) in_shards: bool,
    /// Whether it shows only during faults that last, or with orders that contradict each other, so that the world has to run.
    #[serde(default)]
    pub(crate) in_world: bool,
    /// Features and kinds of steps without which the world cannot show it. The other seeds are skipped, to save time.
    #[serde(default)]
    pub(crate) needs: Vec<String>,
    /// Whether it is made in the life cycle of a cluster, so that an operator has to make mistakes.
    #[serde(default)]
    pub(crate) in_life_cycle: bool,
    /// Whether it is made in watches or leases, so that key-value servers have to run.
    #[serde(default)]
    pub(crate) in_services: bool,
    /// Whether it is made in time, timers or waits, so that services with a context have to run.
    #[serde(default)]
    pub(crate) with_context: bool,
    /// Whether the runs need witnesses.
    #[serde(default)]
    pub(crate) with_witnesses: bool,
    /// Whether the runs need founders that are not pinned.
    #[serde(default)]
    pub(crate) with_bootstrap: bool,
}

/// A change to a file.
#[derive(Deserialize, Debug)]
#[serde(deny_unknown_fields)]
pub(crate) struct Change {
    pub(crate) file: String,
    /// Occurs once in the file.
    original: String,
    /// Does the same unless one of the mistakes that it names, as `mutant!(name)`, is selected.
    changed: String,
}

impl Table {
    pub(crate) fn read(path: &Path) -> Result<Self> {
        let text =
            fs::read_to_string(path).with_context(|| format!("reading {}", path.display()))?;
        let table: Self =
            toml::from_str(&text).with_context(|| format!("reading {}", path.display()))?;
        for Mutant { name, .. } in &table.mutants {
            let is_made = |change: &Change| change.changed.contains(&format!("mutant!({name})"));
            ensure!(table.changes.iter().any(is_made), "no change makes the mistake `{name}`");
        }
        Ok(table)
    }

    /// Whether a mistake is made in raft-core.
    pub(crate) fn is_of_core(&self, mutant: &Mutant) -> bool {
        let mut changes = self.changes.iter().filter(|it| it.file.starts_with("raft-core/"));
        changes.any(|change| change.changed.contains(&format!("mutant!({})", mutant.name)))
    }

    /// Replaces `mutant!(name)` by the condition that this mistake is selected.
    fn select(&self, file: &str, changed: &str) -> Result<String> {
        let core = if file.starts_with("raft-core/") { "crate" } else { "raft_core" };
        let mut parts = changed.split("mutant!(");
        let mut text = parts.next().unwrap_or_default().to_owned();
        for part in parts {
            let (name, rest) = part.split_once(')').context("`mutant!(` is not closed")?;
            let number = self.mutants.iter().position(|mutant| mutant.name == name);
            let number = number.with_context(|| format!("the mistake `{name}` is not listed"))?;
            text += &format!("{core}::mutants::is_selected({number}){rest}");
        }
        Ok(text)
    }

    /// The text of a file with all changes to it.
    pub(crate) fn change(&self, file: &str, text: String) -> Result<String> {
        self.changes.iter().filter(|change| change.file == file).try_fold(text, |text, change| {
            let original = change.original.trim_matches('\n');
            let count = text.matches(original).count();
            ensure!(
                count == 1,
                "{file} contains this {count} times instead of once; adapt mutants.toml:\n{original}"
            );
            Ok(text.replacen(original, &self.select(file, change.changed.trim_matches('\n'))?, 1))
        })
    }
}
