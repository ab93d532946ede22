//! Tests that lack a tool or a right.

use std::io::Write;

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
    // The test harness hides `eprintln!` of a test that passes.
    let _ = std::io::stderr().write_all(format!("{line}\n").as_bytes());
}

/// One line, which `scripts/test.sh` looks for.
fn message(test: &str, reason: &str) -> String {
    format!("skipped: {test}: {}", reason.split_whitespace().collect::<Vec<_>>().join(" "))
}
