//! Runs a part of a check in a child process: the same test again, up to the same call.

use std::cell::RefCell;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::process::{self, Command, Stdio};
use std::sync::mpsc;
use std::time::Duration;
use std::{env, fs, thread};

use serde::Serialize;
use serde::de::DeserializeOwned;
use tempfile::TempDir;

use super::finding::Finding;

/// The directory that a child shares with its parent; set in children only.
const DIRECTORY: &str = "RAFT_REAL_PROCESS";
/// The files in that directory.
const EARLIER: &str = "earlier.json";
const JOB: &str = "job.json";
const RESULT: &str = "result.json";
const CHILD_TIME_MAX: Duration = Duration::from_secs(120);

type Outcome = Result<usize, Finding>;

thread_local! {
    /// What the checks of this test have returned. A child returns the same, so that its test takes the same path.
    static OUTCOMES: RefCell<Vec<Outcome>> = const { RefCell::new(Vec::new()) };
}

/// Starts the children of one check, one at a time.
pub(super) struct Children {
    test: String,
    /// Canonical, as the paths in a trace are.
    pub(super) directory: PathBuf,
    _removed_when_dropped: TempDir,
}

/// Runs `parent`. In a child that `parent` has started, runs `child` on its job instead, and ends the process.
pub(super) fn check<J: DeserializeOwned, R: Serialize>(
    parent: impl FnOnce(&Children) -> Outcome,
    child: impl FnOnce(&Path, J) -> Result<R, Finding>,
) -> Outcome {
    let outcome = match env::var_os(DIRECTORY).map(PathBuf::from) {
        None => Children::new().and_then(|children| parent(&children)),
        Some(directory) => {
            let earlier: Vec<Outcome> = load(&directory.join(EARLIER))?;
            let outcome = earlier.into_iter().nth(OUTCOMES.with_borrow(Vec::len));
            outcome.unwrap_or_else(|| run_job(&directory, child))
        }
    };
    OUTCOMES.with_borrow_mut(|outcomes| outcomes.push(outcome.clone()));
    outcome
}

fn run_job<J: DeserializeOwned, R: Serialize>(
    directory: &Path,
    child: impl FnOnce(&Path, J) -> Result<R, Finding>,
) -> ! {
    // The input ends when the parent gives up or ends. A signal would reach only `strace`.
    thread::spawn(|| {
        let _ = io::stdin().read_to_end(&mut Vec::new());
        process::exit(1);
    });
    // No panic may return to the test, which might catch it and continue.
    let run = || load(&directory.join(JOB)).map(|job| child(directory, job));
    let result = Finding::unless("check", run).flatten();
    process::exit(store(&directory.join(RESULT), &result).is_err().into())
}

impl Children {
    fn new() -> Result<Self, Finding> {
        if !cfg!(target_os = "linux") {
            return Err(Finding::unchecked(
                "it needs Linux; mark the test with #[cfg(target_os = \"linux\")]",
            ));
        }
        // The test harness names each thread after its test.
        let test = thread::current().name().filter(|&name| name != "main").map(str::to_owned);
        let test = test.ok_or_else(|| Finding::unchecked("call it on the thread of a #[test]"))?;
        // Syncs take no time in memory.
        let temporary = TempDir::new_in(env::var_os("TMPDIR").unwrap_or_else(|| "/dev/shm".into()))
            .or_else(|_| TempDir::new())?;
        let directory = temporary.path().canonicalize()?;
        OUTCOMES.with_borrow(|outcomes| store(&directory.join(EARLIER), outcomes))?;
        Ok(Self { test, directory, _removed_when_dropped: temporary })
    }

    /// Runs a job. `command` starts the test program.
    pub(super) fn run<R: DeserializeOwned>(
        &self,
        mut command: Command,
        job: &impl Serialize,
    ) -> Result<R, Finding> {
        let Self { test, directory, .. } = self;
        store(&directory.join(JOB), job)?;
        fs::write(directory.join(RESULT), "")?;
        command.args([test, "--exact", "--include-ignored", "--nocapture", "--test-threads=1"]);
        command.env(DIRECTORY, directory).env("RUST_BACKTRACE", "0");
        let mut child =
            command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::piped()).spawn()?;
        let mut pipe = child.stderr.take().expect("it is piped");
        let (ends, ended) = mpsc::channel();
        thread::spawn(move || {
            let mut errors = Vec::new();
            let _ = pipe.read_to_end(&mut errors);
            ends.send(String::from_utf8_lossy(&errors).into_owned())
        });
        let Ok(errors) = ended.recv_timeout(CHILD_TIME_MAX) else {
            child.kill().and_then(|()| child.wait())?;
            return Err(Finding::unchecked(format!(
                "a child process has not ended after {CHILD_TIME_MAX:?}\n\
                 The state machine hangs or waits for a timer, or the test has too much to do."
            )));
        };
        let status = child.wait()?;
        load(&directory.join(RESULT)).map_err(|_| {
            let lines: Vec<_> = errors.lines().collect();
            Finding::unchecked(format!(
                "a child process has ended without a result ({status})\n\
                 The state machine has ended it, or `{test}` is no #[test] that reaches this call each time.\n{}",
                lines[lines.len().saturating_sub(10)..].join("\n")
            ))
        })?
    }
}

fn load<T: DeserializeOwned>(file: &Path) -> io::Result<T> {
    Ok(serde_json::from_slice(&fs::read(file)?)?)
}

fn store(file: &Path, value: &impl Serialize) -> io::Result<()> {
    fs::write(file, serde_json::to_vec(value)?)
}
