//! The dependencies that documents state. `make git-dependencies` also builds them, in minutes.

use std::fs;
use std::process::Command;

use tidy::{files, report, root};
use toml::Table;

/// A line with a version would fetch the crate of another project.
#[test]
fn documents_take_our_crates_from_the_repository() {
    let manifest: Table = fs::read_to_string(root().join("Cargo.toml")).unwrap().parse().unwrap();
    let source = format!("git = {}", manifest["workspace"]["package"]["repository"]);
    let mut violations = Vec::new();
    for document in files(&[".md"]) {
        for line in document.text.lines() {
            let Some((name, value)) = line.split_once(" = ") else { continue };
            if name.starts_with("raft-") && !name.contains(' ') && !value.contains(&source) {
                violations.push(format!("{}: {line}", document.path));
            }
        }
    }
    report(&format!("dependencies without {source}"), &violations);
}

/// The blocks are those that the script takes, so that a mistake of the script shows too.
#[test]
fn dependencies_include_what_the_example_below_them_imports() {
    let mut violations = Vec::new();
    for document in files(&[".md"]).iter().filter(|it| it.text.contains("{ git = ")) {
        let path = &document.path;
        let manifest = printed_by("dependencies_in", path).parse::<Table>().unwrap_or_default();
        let tables =
            ["dependencies", "dev-dependencies"].map(|name| manifest.get(name)?.as_table());
        let stated = Vec::from_iter(tables.into_iter().flatten().flat_map(Table::keys));
        let example = printed_by("example_in", path);
        if stated.is_empty() || example.matches("```").count() != 2 {
            violations.push(format!("{path}: no table of dependencies with an example below it"));
        }
        for import in example.lines().filter_map(|line| line.strip_prefix("use ")) {
            let name = import.split("::").next().unwrap();
            if !["std", "super"].contains(&name)
                && !stated.iter().any(|stated| stated.replace('-', "_") == name)
            {
                violations.push(format!("{path}: its dependencies lack {name}"));
            }
        }
    }
    report("examples that `make git-dependencies` cannot build", &violations);
}

fn printed_by(function: &str, document: &str) -> String {
    let command = format!("set -euo pipefail; source scripts/builds.sh; {function} {document}");
    let output = Command::new("bash").args(["-c", &command]).current_dir(root()).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}
