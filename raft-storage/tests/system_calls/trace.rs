//! Running a test again in a process of its own, with its system calls recorded.

use std::collections::{BTreeMap, HashMap};
use std::ffi::OsString;
use std::fs;
use std::os::unix::ffi::OsStringExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// The directory that the traced process uses; set in that process only.
const TRACED: &str = "RAFT_TEST_TRACED";
/// The calls that change files, and those that move the position in one.
const CALLS: &str =
    "openat,read,write,pwrite64,lseek,ftruncate,fsync,fdatasync,rename,unlink,mkdir";

/// A call that changes a file or a directory.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Call {
    /// As the system names it.
    name: String,
    pub(crate) operation: Operation,
}

/// What a call does.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Operation {
    /// Creates the file if it does not exist, and may remove its content.
    Create {
        path: PathBuf,
        is_truncated: bool,
    },
    Write {
        path: PathBuf,
        at: usize,
        bytes: Vec<u8>,
    },
    Resize {
        path: PathBuf,
        length: usize,
    },
    Sync {
        path: PathBuf,
        is_successful: bool,
    },
    Rename {
        from: PathBuf,
        to: PathBuf,
    },
    Remove {
        path: PathBuf,
    },
    CreateDirectory {
        path: PathBuf,
    },
}

/// The directory to use, if this is the traced process.
pub(crate) fn traced_directory() -> Option<PathBuf> {
    std::env::var_os(TRACED).map(PathBuf::from)
}

/// Whether processes can be traced here. If not, prints that this test is skipped.
pub(crate) fn can_trace() -> bool {
    let probe = Command::new("strace").args(["-o", "/dev/null", "true"]).output();
    let can_trace = probe.as_ref().is_ok_and(|output| output.status.success());
    if !can_trace {
        tidy::skip(&format!("strace is missing, or may not trace: {probe:?}"));
    }
    can_trace
}

/// Runs a test in a process of its own, which finds `directory` in [`traced_directory`]. Returns its
/// successful changes below that directory, in order, and all syncs. `options` are those of `strace`.
pub(crate) fn record(test: &str, directory: &Path, options: &[String]) -> Vec<Call> {
    let trace = directory.with_extension("trace");
    let mut command = Command::new("strace");
    // With `-y` each call names the file of its descriptor.
    command.args(["-f", "-y", "-xx", "-s", "100000000", "-e", &format!("trace={CALLS}"), "-o"]);
    command.arg(&trace).args(options);
    command.arg(std::env::current_exe().expect("a path")).args([test, "--exact", "--nocapture"]);
    let output = command.env(TRACED, directory).stdin(Stdio::null()).output().expect("starts");
    let text = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{test} fails with {options:?}: {text}");
    let calls =
        Parser::default().parse(&fs::read_to_string(&trace).expect("strace has written it"));
    let is_below = |call: &Call| match &call.operation {
        Operation::Create { path, .. }
        | Operation::Write { path, .. }
        | Operation::Resize { path, .. }
        | Operation::Sync { path, .. }
        | Operation::Rename { from: path, .. }
        | Operation::Remove { path }
        | Operation::CreateDirectory { path } => path.starts_with(directory),
    };
    calls.into_iter().filter(is_below).collect()
}

/// The recorded calls below `directory/name`, each as one that fails in another run.
pub(crate) fn failing_calls(calls: &[Call], directory: &Path, name: &str) -> Vec<FailingCall> {
    let mut counts: BTreeMap<(&str, &Path), usize> = BTreeMap::new();
    let mut failing = Vec::new();
    for Call { name: call, operation } in calls {
        let (error, path) = match operation {
            Operation::Create { path, .. } => ("EACCES", path),
            Operation::Write { path, .. } => ("ENOSPC", path),
            Operation::Resize { path, .. } => ("EIO", path),
            Operation::Sync { path, .. } => ("EIO", path),
            Operation::Rename { from, .. } => ("EIO", from),
            Operation::Remove { path } => ("EIO", path),
            Operation::CreateDirectory { path } => ("ENOSPC", path),
        };
        let count = counts.entry((call, path)).or_default();
        *count += 1;
        let file = path.strip_prefix(directory).expect("it is below").to_owned();
        if file.starts_with(name) {
            failing.push(FailingCall { call: call.clone(), error, file, number: *count });
        }
    }
    failing
}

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
        let path = directory.join(file).display().to_string();
        let inject = format!("inject={call}:error={error}:when={number}");
        vec!["-P".to_owned(), path, "-e".to_owned(), inject]
    }
}

/// Reads the output of `strace`.
#[derive(Default)]
struct Parser {
    /// The beginning of the call that a thread has not completed.
    unfinished: HashMap<String, String>,
    /// Where the next read or write begins, for each descriptor.
    positions: HashMap<u64, usize>,
}

impl Parser {
    fn parse(mut self, text: &str) -> Vec<Call> {
        let mut calls = Vec::new();
        for line in text.lines() {
            let (thread, call) = line.split_once(' ').expect("each line begins with a thread");
            let call = call.trim_start();
            if let Some(begin) = call.strip_suffix(" <unfinished ...>") {
                self.unfinished.insert(thread.to_owned(), begin.to_owned());
            } else if let Some((_, end)) = call.split_once(" resumed>") {
                let begin = self.unfinished.remove(thread).expect("it has begun");
                calls.extend(self.call(&format!("{begin}{end}")));
            } else {
                calls.extend(self.call(call));
            }
        }
        calls
    }

    /// The call that a line describes; `None` for other lines.
    fn call(&mut self, line: &str) -> Option<Call> {
        let (name, rest) = line.split_once('(')?;
        Some(Call { name: name.to_owned(), operation: self.operation(name, rest)? })
    }

    fn operation(&mut self, name: &str, rest: &str) -> Option<Operation> {
        let (arguments, result) = rest.rsplit_once(" = ")?;
        let arguments = arguments.trim_end().strip_suffix(')')?;
        let is_sync = name == "fsync" || name == "fdatasync";
        let Some(result) = leading_number(result) else {
            let is_successful = false;
            return is_sync
                .then(|| Operation::Sync { path: path_of_descriptor(arguments), is_successful });
        };
        let last_number =
            || arguments.rsplit(", ").next().and_then(leading_number).expect("a number");
        let length = usize::try_from(result).expect("a length");
        match name {
            "openat" => {
                self.positions.insert(result, 0);
                let (path, is_truncated) = (quoted(arguments, 0), arguments.contains("O_TRUNC"));
                let is_changed = is_truncated || arguments.contains("O_CREAT");
                is_changed.then_some(Operation::Create { path, is_truncated })
            }
            "read" | "write" => {
                let position = self.positions.entry(leading_number(arguments)?).or_default();
                let at = *position;
                *position += length;
                (name == "write").then(|| written(arguments, at, length))
            }
            "pwrite64" => {
                let at = usize::try_from(last_number()).expect("an offset");
                Some(written(arguments, at, length))
            }
            "lseek" => {
                self.positions.insert(leading_number(arguments)?, length);
                None
            }
            "ftruncate" => {
                let length = usize::try_from(last_number()).expect("a length");
                Some(Operation::Resize { path: path_of_descriptor(arguments), length })
            }
            "rename" => {
                Some(Operation::Rename { from: quoted(arguments, 0), to: quoted(arguments, 1) })
            }
            "unlink" => Some(Operation::Remove { path: quoted(arguments, 0) }),
            "mkdir" => Some(Operation::CreateDirectory { path: quoted(arguments, 0) }),
            _ if is_sync => {
                Some(Operation::Sync { path: path_of_descriptor(arguments), is_successful: true })
            }
            _ => None,
        }
    }
}

fn written(arguments: &str, at: usize, length: usize) -> Operation {
    let mut bytes = bytes(arguments.split('"').nth(1).expect("the data"));
    bytes.truncate(length);
    Operation::Write { path: path_of_descriptor(arguments), at, bytes }
}

/// The number that a text begins with; `None` for a negative one, which is an error.
fn leading_number(text: &str) -> Option<u64> {
    let end = text.find(|c: char| !c.is_ascii_digit()).unwrap_or(text.len());
    text[..end].parse().ok()
}

/// The path in `5<path>`.
fn path_of_descriptor(arguments: &str) -> PathBuf {
    let path = arguments.split(['<', '>']).nth(1).expect("strace names the file");
    PathBuf::from(OsString::from_vec(bytes(path)))
}

/// The quoted path with this number.
fn quoted(arguments: &str, number: usize) -> PathBuf {
    let path = arguments.split('"').nth(2 * number + 1).expect("a path");
    PathBuf::from(OsString::from_vec(bytes(path)))
}

/// Decodes `\x2f\x61`.
fn bytes(text: &str) -> Vec<u8> {
    let digits = text.split("\\x").skip(1);
    digits.map(|digits| u8::from_str_radix(digits, 16).expect("two digits")).collect()
}
