//! Writes the files that a reader copies from the tutorials. The pages are the only source of that code.

use std::path::PathBuf;
use std::{env, fs, io};

fn main() -> io::Result<()> {
    let (library, testkit) = (page("library")?, page("testkit")?);
    let ledger = blocks(&testkit, "<!-- src/lib.rs -->\n```rust");
    let service = page("service")?;
    let file = |name| blocks(&service, &format!("<!-- src/{name}.rs -->\n```rust"));
    let upgraded = blocks(&service, "```diff\n").split("@@\n").fold(file("main"), with_hunk);
    let files = [
        ("v1.rs", file("v1")),
        ("v2.rs", file("v2")),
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
    let path = format!("../../docs/getting-started/{name}-tutorial.md");
    println!("cargo::rerun-if-changed={path}");
    fs::read_to_string(path)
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
