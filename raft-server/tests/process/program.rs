//! Commands that a test runs, and what they print.

use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};

use bench_kit::Process;
use rustix::process::Signal;
use serde_json::Value;
use tempfile::NamedTempFile;

use super::poll::{TIME_MAX, ended, until_contains};

/// The binary under test.
pub(crate) const BINARY: &str = env!("CARGO_BIN_EXE_raft-server");

/// A command of the binary under test.
pub(crate) fn program(arguments: &[&str]) -> Command {
    command_of(BINARY, arguments)
}

/// A script in which `$0` is the binary under test.
pub(crate) fn shell(script: &str) -> Command {
    command_of("sh", &["-c", script, BINARY])
}

/// A command of any program, with an empty input.
pub(crate) fn command_of(program: &str, arguments: &[&str]) -> Command {
    let mut command = Command::new(program);
    command.args(arguments).stdin(Stdio::null());
    command
}

/// Runs a command that ends by itself.
pub(crate) fn finish(command: &mut Command) -> Finished {
    Running::start(command).finish()
}

/// As [`finish`], with these bytes in a pipe as its input.
pub(crate) fn finish_with_input(command: &mut Command, input: &[u8]) -> Finished {
    let mut running = Running::start(command.stdin(Stdio::piped()));
    // A command that has refused its arguments does not read its input.
    let _ = running.process.stdin.take().unwrap().write_all(input);
    running.finish()
}

/// Replaces `to` by a copy of `from`, with the modes of its files.
pub(crate) fn copy_directory(from: &Path, to: &Path) {
    let _ = std::fs::remove_dir_all(to);
    finish(command_of("cp", &["-a"]).args([from, to])).success();
}

/// The exit code and the output of a command.
#[derive(Debug)]
pub(crate) struct Finished {
    pub(crate) code: Option<i32>,
    pub(crate) stdout: String,
    pub(crate) stderr: String,
    command: String,
}

impl Finished {
    /// All that it has printed.
    pub(crate) fn printed(&self) -> String {
        format!("{}{}", self.stdout, self.stderr)
    }

    /// Checks the exit code, and that these parts are printed.
    #[track_caller]
    pub(crate) fn expect(&self, code: i32, parts: &[&str]) {
        self.expect_in(&self.printed(), code, parts);
    }

    /// As [`Finished::expect`], with the parts in the standard error.
    #[track_caller]
    pub(crate) fn expect_error(&self, code: i32, parts: &[&str]) {
        self.expect_in(&self.stderr, code, parts);
    }

    /// The standard output of a command that must have succeeded.
    #[track_caller]
    pub(crate) fn success(self) -> String {
        self.expect(0, &[]);
        self.stdout
    }

    /// As [`Finished::success`], parsed as JSON.
    #[track_caller]
    pub(crate) fn json(self) -> Value {
        serde_json::from_str(&self.success()).unwrap()
    }

    #[track_caller]
    fn expect_in(&self, text: &str, code: i32, parts: &[&str]) {
        assert_eq!(self.code, Some(code), "{}: {}", self.command, self.printed());
        for part in parts {
            assert!(text.contains(part), "{}: `{part}` is not in {text}", self.command);
        }
    }
}

/// A command that runs beside a test, with its output in files. Dropping this kills it.
pub(crate) struct Running {
    process: Process,
    stdout: NamedTempFile,
    stderr: NamedTempFile,
    command: String,
}

impl Running {
    pub(crate) fn start(command: &mut Command) -> Self {
        let (stdout, stderr) = (NamedTempFile::new().unwrap(), NamedTempFile::new().unwrap());
        command.stdout(stdout.reopen().unwrap()).stderr(stderr.reopen().unwrap());
        let process = Process::start(command).unwrap();
        Self { process, stdout, stderr, command: format!("{command:?}") }
    }

    pub(crate) fn stdout(&self) -> String {
        text_of(&self.stdout)
    }

    pub(crate) fn stderr(&self) -> String {
        text_of(&self.stderr)
    }

    pub(crate) fn until_printed(&self, text: &str) {
        until_contains(|| self.stdout() + &self.stderr(), text);
    }

    pub(crate) fn interrupt(&self) {
        self.process.signal(Signal::INT);
    }

    /// Waits until it has ended by itself.
    pub(crate) fn finish(mut self) -> Finished {
        let status = self.process.wait(TIME_MAX);
        let (stdout, stderr) = (self.stdout(), self.stderr());
        let Some(status) = status else {
            panic!("{} does not end: {stdout}{stderr}", self.command)
        };
        Finished { code: status.code(), stdout, stderr, command: self.command }
    }
}

/// A command that runs beside a test, with its standard output in a pipe. Dropping this kills it.
pub(crate) struct Piped {
    pub(crate) process: Process,
    lines: Receiver<String>,
}

impl Piped {
    pub(crate) fn start(command: &mut Command) -> Self {
        let mut process = Process::start(command.stdout(Stdio::piped())).unwrap();
        let mut output =
            BufReader::new(process.stdout.take().unwrap()).lines().map_while(Result::ok);
        let (sender, lines) = mpsc::channel();
        std::thread::spawn(move || output.try_for_each(|line| sender.send(line)));
        Self { process, lines }
    }

    pub(crate) fn line(&self) -> String {
        self.lines.recv_timeout(TIME_MAX).expect("a further line").trim_end().to_owned()
    }

    /// Checks that the pipe is closed without a further line.
    pub(crate) fn expect_no_further_line(&self) {
        assert_eq!(self.lines.recv_timeout(TIME_MAX), Err(RecvTimeoutError::Disconnected));
    }

    /// Waits until it has ended, and returns its exit code.
    pub(crate) fn code(mut self) -> Option<i32> {
        ended(&mut self.process).code()
    }
}

/// A value may be binary, and a running command may have written a part of a character.
fn text_of(output: &NamedTempFile) -> String {
    String::from_utf8_lossy(&std::fs::read(output.path()).unwrap()).into_owned()
}
