//! The dependencies that documents state. `make git-dependencies` also builds them, in minutes.

use std::fs;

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

#[test]
fn dependencies_include_what_the_example_below_them_imports() {
    let mut violations = Vec::new();
    for document in files(&[".md"]) {
        let Some((_, rest)) = document.text.split_once("dependencies]\n") else { continue };
        let mut parts = rest.split("```");
        let stated: Table = parts.next().unwrap().parse().unwrap();
        let example = parts.find(|part| part.starts_with("rust")).unwrap_or_default();
        for import in example.lines().filter_map(|line| line.strip_prefix("use ")) {
            let name = import.split("::").next().unwrap();
            if !["std", "super"].contains(&name)
                && !stated.keys().any(|stated| stated.replace('-', "_") == name)
            {
                violations.push(format!("{}: {name}", document.path));
            }
        }
    }
    report("crates that an example lacks", &violations);
}
