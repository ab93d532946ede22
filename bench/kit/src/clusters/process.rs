//! The launcher of every process that runs beside a benchmark or a test.

use std::os::unix::process::CommandExt;
use std::process::{Child, ChildStderr, ChildStdin, ChildStdout, Command, ExitStatus, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::Context;
use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process, waitid};

/// A child process. It is killed when this is dropped, and also when this process dies without dropping it.
#[derive(Debug)]
pub struct Process {
    /// As in [`Child`].
    pub stdin: Option<ChildStdin>,
    /// As in [`Child`].
    pub stdout: Option<ChildStdout>,
    /// As in [`Child`].
    pub stderr: Option<ChildStderr>,
    child: Child,
    /// A shell that kills the child when its input closes. `None` once the child has ended: its id is free then.
    ///
    /// `PR_SET_PDEATHSIG` would need unsafe code, and would kill the child when the starting *thread* ends.
    watchdog: Option<Child>,
}

impl Process {
    /// Starts a command.
    pub fn start(command: &mut Command) -> anyhow::Result<Self> {
        let child = command.spawn();
        let mut child =
            child.with_context(|| format!("cannot start {}", command.get_program().display()))?;
        let (stdin, stdout, stderr) =
            (child.stdin.take(), child.stdout.take(), child.stderr.take());
        let mut process = Self { stdin, stdout, stderr, child, watchdog: None };
        let mut shell = Command::new("/bin/sh");
        shell.args(["-c", "read -r line; kill -s KILL \"$0\"", &process.id().to_string()]);
        // In a group of its own it outlasts Ctrl-C, which a stopped child does not obey.
        shell.process_group(0).stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());
        process.watchdog = Some(shell.spawn().context("cannot start /bin/sh")?);
        Ok(process)
    }

    /// The process id.
    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// Sends a signal. After `STOP` it waits until all threads have stopped: on a busy machine they run on for long
    /// enough to acknowledge a write.
    pub fn signal(&self, signal: Signal) {
        assert!(self.watchdog.is_some(), "the process is known to have ended");
        let pid = Pid::from_child(&self.child);
        kill_process(pid, signal).expect("a child can be signalled");
        if signal == Signal::STOP {
            let options = WaitIdOptions::STOPPED | WaitIdOptions::EXITED | WaitIdOptions::NOWAIT;
            waitid(WaitId::Pid(pid), options).expect("a child can be awaited");
        }
    }

    /// `None` while the process runs.
    pub fn status(&mut self) -> Option<ExitStatus> {
        let status = self.child.try_wait().expect("a child can be awaited")?;
        self.dismiss_watchdog();
        Some(status)
    }

    /// Closes the input, and waits until the process has ended by itself; `None` if it has not within `time`.
    pub fn wait(&mut self, time: Duration) -> Option<ExitStatus> {
        self.stdin = None;
        let begun = Instant::now();
        while self.status().is_none() && begun.elapsed() < time {
            thread::sleep(Duration::from_millis(2));
        }
        self.status()
    }

    /// Kills the process, and waits until its ports and files are free.
    pub fn kill(&mut self) {
        // It may have ended already.
        let _ = self.child.kill();
        self.dismiss_watchdog();
        let _ = self.child.wait();
    }

    fn dismiss_watchdog(&mut self) {
        if let Some(mut watchdog) = self.watchdog.take() {
            let _ = watchdog.kill();
            let _ = watchdog.wait();
        }
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill();
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::process::ExitStatusExt;

    use super::*;

    /// The kernel closes the pipe of a parent that is killed, as this test does.
    #[test]
    fn stopped_child_dies_with_its_parent() {
        let mut process = Process::start(Command::new("cat").stdin(Stdio::piped())).unwrap();
        process.signal(Signal::STOP);
        process.watchdog.as_mut().unwrap().stdin = None;
        assert_eq!(process.wait(Duration::from_secs(20)).and_then(|it| it.signal()), Some(9));
    }
}
