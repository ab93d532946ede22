//! The list of faults names tests that exist.

use std::fs;

use super::{report, root};

const DOCUMENT: &str = "docs/faults.md";
/// With fewer, this test no longer finds them.
const TESTS_MIN: usize = 70;

/// A renamed or removed test would leave its fault without one.
#[test]
fn every_test_named_in_the_list_of_faults_exists() {
    let text = fs::read_to_string(root().join(DOCUMENT)).unwrap();
    let spans = text.split('`').skip(1).step_by(2);
    let tests: Vec<&str> =
        spans.filter(|span| span.contains("::") || span.ends_with(".raft")).collect();
    assert!(tests.len() >= TESTS_MIN, "{DOCUMENT}: only {} tests were found", tests.len());
    let missing = tests.into_iter().filter(|test| !exists(test));
    let violations: Vec<_> = missing.map(|test| format!("{DOCUMENT}: {test}")).collect();
    report("tests that do not exist", &violations);
}

/// Whether there is such a scenario file, or such a function in a source file (`path::function`).
fn exists(test: &str) -> bool {
    let Some((path, function)) = test.split_once("::") else { return root().join(test).exists() };
    let text = fs::read_to_string(root().join(path)).unwrap_or_default();
    ["(", "<"].iter().any(|next| text.contains(&format!("fn {function}{next}")))
}
