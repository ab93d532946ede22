//! A command of the client that runs beside a test.

use std::path::PathBuf;
use std::process::{Command, Stdio};

use bench_kit::Process;
use rustix::process::Signal;

use super::cluster::{BINARY, Cluster, capture};
use super::poll::{ended, until_blocking};

/// A process whose output goes to files. Dropping this kills it.
pub(crate) struct Running {
    process: Process,
    stdout: PathBuf,
    stderr: PathBuf,
}

impl Running {
    /// Starts a command whose arguments are separated by blanks. A cluster has one at a time.
    pub(crate) fn start(cluster: &Cluster, arguments: &str) -> Self {
        let (stdout, stderr) = (cluster.path("running.out"), cluster.path("running.err"));
        let mut command = Command::new(BINARY);
        command.args(arguments.split(' ')).env("RAFT_CLIENT", cluster.path("client.toml"));
        command.stdin(Stdio::null()).stdout(capture(&stdout)).stderr(capture(&stderr));
        Self { process: Process::start(&mut command).unwrap(), stdout, stderr }
    }

    pub(crate) fn stdout(&self) -> String {
        std::fs::read_to_string(&self.stdout).unwrap()
    }

    pub(crate) fn stderr(&self) -> String {
        std::fs::read_to_string(&self.stderr).unwrap()
    }

    /// All that it has printed.
    pub(crate) fn printed(&self) -> String {
        self.stdout() + &self.stderr()
    }

    pub(crate) fn until_printed(&self, text: &str) {
        until_blocking(
            || self.printed().contains(text).then_some(()),
            || format!("`{text}` is not printed: {}", self.printed()),
        );
    }

    pub(crate) fn interrupt(&self) {
        self.process.signal(Signal::INT);
    }

    /// Waits until it has ended, which must be with this code.
    #[track_caller]
    pub(crate) fn ends_with(&mut self, code: i32) {
        assert_eq!(ended(&mut self.process).code(), Some(code), "{}", self.printed());
    }
}
