//! Tests that run themselves again in a namespace of their own.

use std::path::PathBuf;

use super::program::command_of;

/// Names a temporary directory in the process that has the namespace.
const DIRECTORY: &str = "RAFT_TEST_NAMESPACE";

/// Inside the namespace, returns a temporary directory, in which the script `preparation` has run. Outside, runs the
/// test there and returns `None`; without the permission to do so the test is skipped. `kind` is a flag of `unshare`.
pub(super) fn own_namespace(kind: char, preparation: &str, test_name: &str) -> Option<PathBuf> {
    if let Some(directory) = std::env::var_os(DIRECTORY) {
        return Some(directory.into());
    }
    let directory = tempfile::tempdir().unwrap();
    let prepare = format!("(cd \"${DIRECTORY}\" && {preparation})");
    let mut refused = String::new();
    for flags in [format!("-{kind}"), format!("-r{kind}")] {
        let unshare = |script: &str| {
            let mut command = command_of("unshare", &[&flags, "sh", "-c", script]);
            command.env(DIRECTORY, directory.path());
            command
        };
        match unshare(&prepare).output() {
            Ok(probe) if probe.status.success() => {
                let mut test = unshare(&format!("{prepare} && exec \"$0\" \"$@\""));
                test.arg(std::env::current_exe().unwrap()).args([test_name, "--exact"]);
                let output = test.output().unwrap();
                let text =
                    String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
                assert!(output.status.success() && text.contains("1 passed"), "{text}");
                return None;
            }
            Ok(probe) => refused += &String::from_utf8_lossy(&probe.stderr),
            Err(error) => refused += &error.to_string(),
        }
    }
    tidy::skip(&format!("no namespace can be set up with `unshare -{kind}`: {refused}"));
    None
}
