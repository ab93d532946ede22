//! Running a program with its system calls recorded.

use std::fs::File;
use std::io::{self, BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::Command;

use super::call::{Call, Operation};
use super::parser::{CALLS, Parser};

/// These copy data that a trace does not show. When they fail, programs read and write instead.
const COPIES: &str = "copy_file_range,sendfile,splice";
/// Set in a traced process.
const IS_TRACED: &str = "RAFT_UNDER_STRACE";

/// Records the system calls of all threads of a process in a file.
#[derive(Clone, Debug)]
pub struct Strace(PathBuf);

impl Strace {
    /// Checks that processes can be traced here.
    ///
    /// # Errors
    /// `strace` is missing, or lacks the permission. The error says what to do.
    pub fn probe() -> io::Result<()> {
        // A test that traces itself probes again in the child, which cannot have a second tracer.
        if std::env::var_os(IS_TRACED).is_some() {
            return Ok(());
        }
        let output = Command::new("strace").args(["-o", "/dev/null", "true"]).output();
        let output = output.map_err(|error| {
            let reason = format!("cannot start `strace`: {error}; install it (Linux only)");
            io::Error::new(error.kind(), reason)
        })?;
        if output.status.success() {
            return Ok(());
        }
        let errors = String::from_utf8_lossy(&output.stderr);
        Err(io::Error::other(format!(
            "`strace` may not trace: {}; run without a debugger, and give a container the capability SYS_PTRACE",
            errors.trim()
        )))
    }

    /// Keeps the trace in this file.
    #[must_use]
    pub const fn new(file: PathBuf) -> Self {
        Self(file)
    }

    /// The command that runs `program`; add its arguments. `options` are for `strace`, such as
    /// `-e inject=fsync:error=EIO:when=3`.
    #[must_use]
    pub fn command(&self, options: &[String], program: &Path) -> Command {
        let mut command = Command::new("strace");
        // With `-y` each call names the file of its descriptor. With `-xx` no text contains a delimiter.
        command.args(["-f", "-y", "-xx", "-s", "100000000", "-e", "raw=read,readv"]);
        command.args(["-e", &format!("trace={CALLS},{COPIES}")]);
        command.args(["-e", &format!("inject={COPIES}:error=ENOSYS")]);
        command.arg("-o").arg(&self.0).args(options).arg(program).env(IS_TRACED, "1");
        command
    }

    /// The successful changes and all syncs below a directory, in order. The path must be canonical.
    ///
    /// # Errors
    /// The trace cannot be read.
    pub fn calls_below(&self, directory: &Path) -> io::Result<Vec<Call>> {
        let (mut parser, mut calls) = (Parser::default(), Vec::new());
        for line in BufReader::new(File::open(&self.0)?).lines() {
            for call in parser.line(&line?) {
                if call.operation.path().starts_with(directory) {
                    calls.push(call);
                } else if let Operation::Rename { to, .. } | Operation::Link { to, .. } =
                    call.operation
                    && to.starts_with(directory)
                {
                    // The content of a file from elsewhere is not known.
                    calls.push(Call {
                        name: call.name,
                        operation: Operation::Unsupported { path: to },
                    });
                }
            }
        }
        Ok(calls)
    }
}
