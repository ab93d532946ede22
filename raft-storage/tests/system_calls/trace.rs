//! Running a test again in a process of its own, with its system calls recorded.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use raft_storage::conformance::system_calls::{Call, Operation, Strace};

/// The directory that the traced process uses; set in that process only.
const TRACED: &str = "RAFT_TEST_TRACED";

/// The directory to use, if this is the traced process.
pub(crate) fn traced_directory() -> Option<PathBuf> {
    std::env::var_os(TRACED).map(PathBuf::from)
}

/// Whether processes can be traced here. If not, prints that this test is skipped.
pub(crate) fn can_trace() -> bool {
    Strace::probe().inspect_err(|error| tidy::skip(&error.to_string())).is_ok()
}

/// Runs a test in a process of its own, which finds `directory` in [`traced_directory`]. Returns its
/// successful changes below that directory, in order, and all syncs. `options` are those of `strace`.
pub(crate) fn record(test: &str, directory: &Path, options: &[String]) -> Vec<Call> {
    let strace = Strace::new(directory.with_extension("trace"));
    let mut command = strace.command(options, &std::env::current_exe().expect("a path"));
    command.args([test, "--exact", "--nocapture"]);
    let output = command.env(TRACED, directory).stdin(Stdio::null()).output().expect("starts");
    let text = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{test} fails with {options:?}: {text}");
    strace.calls_below(directory).expect("strace has written them")
}

/// The recorded calls below `directory/name`, each as one that fails in another run.
pub(crate) fn failing_calls(calls: &[Call], directory: &Path, name: &str) -> Vec<FailingCall> {
    let mut counts: BTreeMap<(&str, &Path), usize> = BTreeMap::new();
    let mut failing = Vec::new();
    for Call { name: call, operation } in calls {
        let error = match operation {
            Operation::Create { .. } => "EACCES",
            Operation::Write { .. }
            | Operation::Extend { .. }
            | Operation::CreateDirectory { .. } => "ENOSPC",
            Operation::Resize { .. }
            | Operation::Sync { .. }
            | Operation::Rename { .. }
            | Operation::Link { .. }
            | Operation::Remove { .. } => "EIO",
            Operation::Unsupported { .. } => panic!("the model lacks {call}: {operation:?}"),
        };
        let path = operation.path();
        let count = counts.entry((call, path)).or_default();
        *count += 1;
        let file = path.strip_prefix(directory).expect("it is below").to_owned();
        if file.starts_with(name) {
            failing.push(FailingCall { call: call.clone(), error, file, number: *count });
        }
    }
    failing
}

/// The traced process opens its directories among its first descriptors.
const DESCRIPTORS_MAX: usize = 32;

/// A call that fails.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct FailingCall {
    call: String,
    error: &'static str,
    /// The file that the call uses, from the directory of the process.
    file: PathBuf,
    /// The number of the call among those on this file, from 1 on.
    number: usize,
}

impl FailingCall {
    /// The options of `strace` that cause it below this directory.
    pub(crate) fn options(&self, directory: &Path) -> Vec<String> {
        let Self { call, error, file, number } = self;
        // `strace` compares paths as texts, and a store names its files through the handle of one of their directories.
        let ends = file.ancestors().skip(1).filter_map(|held| file.strip_prefix(held).ok());
        let through_handles = ends.flat_map(|end| {
            (0..DESCRIPTORS_MAX).map(move |it| Path::new(&format!("/proc/self/fd/{it}")).join(end))
        });
        let paths = through_handles.chain([directory.join(file)]);
        let inject = format!("inject={call}:error={error}:when={number}");
        let selected = paths.flat_map(|path| ["-P".to_owned(), path.display().to_string()]);
        selected.chain(["-e".to_owned(), inject]).collect()
    }
}
