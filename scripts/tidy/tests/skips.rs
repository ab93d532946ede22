//! A test that cannot run says so, and fails in CI.

use std::process::Command;

/// Set in the process that skips.
const SKIPS: &str = "TIDY_SKIPS";

#[test]
fn skipped_test_says_so_and_fails_in_ci() {
    const NAME: &str = "skips::skipped_test_says_so_and_fails_in_ci";
    if std::env::var_os(SKIPS).is_some() {
        return tidy::skip("a tool\nis missing");
    }
    let list = tempfile::NamedTempFile::new().unwrap();
    let run = |ci| {
        let mut itself = Command::new(std::env::current_exe().unwrap());
        itself.env("SKIPPED_TESTS_FILE", list.path());
        itself.args([NAME, "--exact"]).env(SKIPS, "1").env("CI", ci).output().unwrap()
    };
    let elsewhere = run("");
    assert!(elsewhere.status.success());
    let shown = String::from_utf8(elsewhere.stderr).unwrap();
    assert_eq!(shown, format!("skipped: {NAME}: a tool is missing\n"));
    assert_eq!(std::fs::read_to_string(list.path()).unwrap(), shown);
    assert!(!run("true").status.success());
}
