//! Writes the files that a reader copies from the tutorials. The pages are the only source of that code.

use std::path::PathBuf;
use std::{env, fs, io};

fn main() -> io::Result<()> {
    let (library, testkit) = (page("library")?, page("testkit")?);
    let ledger = blocks(&testkit, "<!-- src/lib.rs -->\n```rust");
    let service = page("service")?;
    let file = |name| blocks(&service, &format!("<!-- src/{name}.rs -->\n```rust"));
    let upgrade = |code, part| blocks(part, "```diff\n").split("@@\n").fold(code, with_hunk);
    let (second, third) = service.split_once("<!-- src/v3.rs -->").expect("the page has it");
    let upgraded = upgrade(file("main"), second);
    let tests = blocks(&source("docs/testing/services.md")?, "<!-- src/tests.rs -->\n```rust");
    let files = [
        ("planted.rs", planted(&file("v1"), &file("v2"), &tests)?),
        ("tests.rs", tests),
        ("v1.rs", file("v1")),
        ("v2.rs", file("v2")),
        ("v3.rs", file("v3")),
        ("queue_3.rs", upgrade(upgraded.clone(), third)),
        ("queue_1.rs", file("main")),
        ("queue_2.rs", upgraded),
        ("counter.rs", blocks(&library, "<!-- src/main.rs -->\n```rust")),
        ("cluster.rs", blocks(&testkit, "<!-- tests/cluster.rs -->\n```rust")),
        ("with_bug.rs", ledger.replace("#[test]", "#[test] #[should_panic = \"same outputs\"]")),
        ("fixed.rs", patched(&ledger, &blocks(&testkit, "```diff"))),
    ];
    let directory = PathBuf::from(env::var_os("OUT_DIR").expect("cargo sets it"));
    files.iter().try_for_each(|(name, code)| fs::write(directory.join(name), code))
}

fn page(name: &str) -> io::Result<String> {
    source(&format!("docs/getting-started/{name}-tutorial.md"))
}

fn source(path: &str) -> io::Result<String> {
    let path = format!("../../{path}");
    println!("cargo::rerun-if-changed={path}");
    fs::read_to_string(path)
}

/// A module for each bug, with the changed program and the description of its test.
fn planted(queue: &str, upgrade: &str, queue_tests: &str) -> io::Result<String> {
    let example = |file| source(&format!("raft-server/sqlite-example/{file}.rs"));
    let database = example("src/database")?.replace("crate::sql", "super::super::sql");
    let database_tests = example("tests/service")?.replace("sqlite_example::", "super::v1::");
    let mut modules = format!("mod sql {{ {} }}", example("src/sql")?);
    for bug in source("scripts/tutorials/tests/planted/bugs.diff")?.split("=== ").skip(1) {
        let (head, hunks) = bug.split_once('\n').expect("a bug has a name and hunks");
        let (name, code, tests) = match head.split_once(' ') {
            Some(("queue", name)) => (name, queue, queue_tests),
            Some(("upgrade", name)) => (name, upgrade, ""),
            Some(("sqlite", name)) => (name, &*database, &*database_tests),
            _ => panic!("`{head}` names no program"),
        };
        let code = hunks.split("@@\n").fold(code.to_owned(), with_hunk);
        let (test, _) = tests.split_once("#[test]").unwrap_or_default();
        modules +=
            &format!("pub mod {name} {{ pub mod v1 {{ {code} }} pub mod test {{ {test} }} }}");
    }
    Ok(modules)
}

/// The content of all blocks that begin like this.
fn blocks(page: &str, beginning: &str) -> String {
    page.split(beginning).skip(1).filter_map(|rest| Some(rest.split_once("```")?.0)).collect()
}

/// Replaces each line of the difference that has a `-` by the corresponding line with a `+`.
fn patched(code: &str, difference: &str) -> String {
    let lines = |sign| difference.lines().filter_map(move |line| line.strip_prefix(sign));
    lines('-').zip(lines('+')).fold(code.to_owned(), |code, (removed, added)| {
        assert!(code.contains(removed), "the code of the page lacks this line: {removed}");
        code.replace(removed, added)
    })
}

/// Applies one hunk of a unified difference.
fn with_hunk(code: String, hunk: &str) -> String {
    let side = |sign| -> String {
        hunk.split_inclusive('\n').filter_map(|it| it.strip_prefix([' ', sign])).collect()
    };
    assert_eq!(code.matches(&side('-')).count(), 1, "the code of the page has this once: {hunk}");
    code.replace(&side('-'), &side('+'))
}
