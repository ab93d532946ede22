//! The copy of the crates, with all mistakes in it.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

/// The program that runs random schedules.
const RUNNER: &str = include_str!("../runner.rs");
/// What the changed sources refer to.
const SELECTION: &str =
    "//! The mistake that takes effect: the one whose number is in `RAFT_MUTANT`.

extern crate std;

static SELECTED: std::sync::LazyLock<usize> = std::sync::LazyLock::new(|| {
    std::env::var(\"RAFT_MUTANT\").map_or(usize::MAX, |number| number.parse().unwrap())
});

/// The number of the selected mistake.
#[must_use]
pub fn selected() -> usize {
    *SELECTED
}

/// Whether any mistake is selected.
#[must_use]
pub fn is_any_selected() -> bool {
    selected() != usize::MAX
}

/// Whether this mistake is selected.
#[must_use]
pub fn is_selected(number: usize) -> bool {
    selected() == number
}
";

/// The content of the copy, by path.
type Files = BTreeMap<PathBuf, Vec<u8>>;

/// Copies the sources of the crates. `change` receives the path and the text of each file and returns the
/// text with the mistakes. A file that is as in the last copy keeps its time, so cargo compiles only what has changed.
pub(crate) fn make(
    root: &Path,
    to: &Path,
    change: &mut dyn FnMut(&str, String) -> Result<String>,
) -> Result<()> {
    let mut files = Files::new();
    let manifest = fs::read_to_string(root.join("Cargo.toml"))?;
    let mut manifest: toml::Table = manifest.parse()?;
    let workspace = manifest.get_mut("workspace").and_then(toml::Value::as_table_mut);
    let workspace = workspace.context("the manifest is that of a workspace")?;
    // With all of them the dependencies have the features of the repository, and are compiled already.
    let members = workspace.get("members").cloned().context("the workspace has members")?;
    let members: Vec<String> = members.try_into()?;
    // In one target directory, cargo takes crates of equal names and versions for the same.
    let package = workspace.get_mut("package").and_then(toml::Value::as_table_mut);
    let version = package.and_then(|package| package.get_mut("version"));
    let version = version.context("the crates share a version")?;
    *version = format!("{}+mutants", version.as_str().context("a version is a string")?).into();
    files.insert(to.join("Cargo.toml"), manifest.to_string().into());
    files.insert(to.join("Cargo.lock"), fs::read(root.join("Cargo.lock"))?);
    for member in &members {
        read_files(root, to, member, change, &mut files)?;
        let manifest = root.join(member).join("Cargo.toml");
        let mut table: toml::Table = fs::read_to_string(&manifest)?.parse()?;
        // A mistake may cause a warning.
        table.insert("lints".to_owned(), toml::toml! { rust.warnings = "allow" }.into());
        files.insert(to.join(member).join("Cargo.toml"), table.to_string().into());
    }
    files.insert(to.join("raft-core/src/mutants.rs"), SELECTION.into());
    files.insert(to.join("raft-testkit/examples/mutant.rs"), RUNNER.into());
    files.iter().try_for_each(|(path, content)| write(path, content))?;
    remove_others(to, &files)
}

/// Reads a directory, without the packages below it.
fn read_files(
    root: &Path,
    to: &Path,
    directory: &str,
    change: &mut dyn FnMut(&str, String) -> Result<String>,
    files: &mut Files,
) -> Result<()> {
    for entry in fs::read_dir(root.join(directory))? {
        let entry = entry?;
        let file = format!("{directory}/{}", entry.file_name().to_string_lossy());
        if entry.file_type()?.is_dir() {
            if !entry.path().join("Cargo.toml").exists() {
                read_files(root, to, &file, change, files)?;
            }
            continue;
        }
        if !file.ends_with(".rs") {
            files.insert(to.join(&file), fs::read(entry.path())?);
            continue;
        }
        let mut text = change(&file, fs::read_to_string(entry.path())?)?;
        if file == "raft-core/src/lib.rs" {
            text += "pub mod mutants;\n";
        }
        files.insert(to.join(&file), text.into());
    }
    Ok(())
}

/// A file that has moved since the last copy would define its module a second time.
fn remove_others(directory: &Path, files: &Files) -> Result<()> {
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            remove_others(&entry.path(), files)?;
        } else if !files.contains_key(&entry.path()) {
            fs::remove_file(entry.path())?;
        }
    }
    Ok(())
}

fn write(path: &Path, content: &[u8]) -> Result<()> {
    if fs::read(path).is_ok_and(|it| it == content) {
        return Ok(());
    }
    if let Some(directory) = path.parent() {
        fs::create_dir_all(directory)?;
    }
    fs::write(path, content).with_context(|| format!("writing {}", path.display()))
}
