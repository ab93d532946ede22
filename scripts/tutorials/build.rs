//! Writes the files that a reader copies from the tutorials. The pages are the only source of that code.

use std::path::PathBuf;
use std::{env, fs, io};

fn main() -> io::Result<()> {
    let (library, testkit) = (page("library")?, page("testkit")?);
    let ledger = blocks(&testkit, "<!-- src/lib.rs -->\n```rust");
    let files = [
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
