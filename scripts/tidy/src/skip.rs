//! Tests that lack a tool or a right.

use std::fs::OpenOptions;
use std::io::Write;

/// Names the file in which `scripts/test.sh` collects the skipped tests.
const LIST: &str = "SKIPPED_TESTS_FILE";

/// Says that the running test is skipped, and why. The caller returns then.
///
/// # Panics
/// With `CI=true`: there every test has to run.
pub fn skip(reason: &str) {
    let thread = std::thread::current();
    let line = message(thread.name().unwrap_or("a test"), reason);
    assert!(
        std::env::var_os("CI").is_none_or(|value| value != "true"),
        "{line}; with CI=true no test may be skipped"
    );
    let line = format!("{line}\n");
    // The test harness hides `eprintln!` of a test that passes, and cargo-nextest all of its output.
    let _ = std::io::stderr().write_all(line.as_bytes());
    if let Some(path) = std::env::var_os(LIST) {
        let file = OpenOptions::new().append(true).open(path);
        file.and_then(|mut file| file.write_all(line.as_bytes())).expect("the list can be written");
    }
}

/// One line for each test, so that they can be counted.
fn message(test: &str, reason: &str) -> String {
    format!("skipped: {test}: {}", reason.split_whitespace().collect::<Vec<_>>().join(" "))
}
