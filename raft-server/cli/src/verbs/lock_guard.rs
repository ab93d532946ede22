//! The process between `lock` and its command. It ends the command when `lock` ends, which may be by SIGKILL.
//!
//! The program runs itself twice, under other names. The *guard* waits for the command. The *starter* asks the kernel to
//! kill it with the guard, and then becomes the command. So the command ends also if `lock` and the guard are killed together.

use std::ffi::{OsStr, OsString};
use std::io::{self, IsTerminal};
use std::os::unix::process::CommandExt;
use std::process::{Command, ExitCode};
use std::time::Duration;

use raft_server_operations::process::exit::Failure;
use raft_server_operations::process::signals::Signals;
use raft_server_program::verbs::{Ended, VerbError, exit_code};
use rustix::process::{
    Pid, Signal, WaitOptions, getppid, kill_process, kill_process_group, setpgid, wait,
};
use tokio::signal::unix::{self, SignalKind};
use tokio::time::sleep;

use super::descendants::{Descendants, Reach};

/// Tells the guard that the lock is lost.
pub(super) const LOST: Signal = Signal::USR1;
const GUARD: &str = "raft-lock-guard";
const STARTER: &str = "raft-lock-starter";
/// Shells add this to the number of the signal that has ended a program.
const SIGNALLED: i32 = 128;
/// How often the guard looks for its parent. On Linux a signal wakes it at once.
const INTERVAL: Duration = Duration::from_millis(100);

/// The signals, beside SIGTERM and SIGINT, that are passed on to the command.
#[derive(Debug)]
pub(super) struct FurtherSignals {
    hangup: Option<unix::Signal>,
    quit: unix::Signal,
}

/// The guard of a program with these arguments, as a child of this process.
pub(super) fn guard_of(program: &OsStr, arguments: &[OsString]) -> Command {
    this_program(GUARD, program, arguments)
}

/// Runs the guard or the starter, if these arguments of the process name one.
pub(crate) fn run(arguments: &[OsString]) -> Option<Result<ExitCode, Failure>> {
    let [name, parent, program, arguments @ ..] = arguments else { return None };
    let parent = Pid::from_raw(parent.to_str()?.parse().ok().filter(|id| *id > 0)?)?;
    match name.to_str()? {
        GUARD => Some(exit_code(guard(parent, program, arguments))),
        STARTER => Some(Err(start(parent, program, arguments).into())),
        _ => None,
    }
}

/// Whether the command gets a process group of its own. It could not read from a terminal there.
pub(super) fn has_group() -> bool {
    !io::stdin().is_terminal()
}

/// The exit code by which a shell reports how a program has ended.
pub(super) fn ended(code: Option<i32>, signal: Option<i32>) -> Ended {
    let code = code.or_else(|| signal.map(|signal| SIGNALLED + signal));
    Ended::Exited(code.and_then(|code| u8::try_from(code).ok()).unwrap_or(1))
}

pub(super) fn handler(signal: Signal) -> Result<unix::Signal, VerbError> {
    unix::signal(SignalKind::from_raw(signal.as_raw())).map_err(VerbError::Runtime)
}

/// Whether this process runs under `nohup`. A handler would undo that, also for the program.
pub(super) fn ignores_hangups() -> bool {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let ignored = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let mask = ignored.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok());
    mask.is_some_and(|mask| mask & (1 << (Signal::HUP.as_raw() - 1)) != 0)
}

impl FurtherSignals {
    pub(super) fn install() -> Result<Self, VerbError> {
        let hangup = (!ignores_hangups()).then(|| handler(Signal::HUP)).transpose()?;
        Ok(Self { hangup, quit: handler(Signal::QUIT)? })
    }

    /// The next signal of either set.
    pub(super) async fn next(&mut self, signals: &mut Signals) -> Signal {
        tokio::select! {
            name = signals.next() => if name == "SIGINT" { Signal::INT } else { Signal::TERM },
            Some(()) = async { self.hangup.as_mut()?.recv().await } => Signal::HUP,
            _ = self.quit.recv() => Signal::QUIT,
        }
    }
}

async fn guard(parent: Pid, program: &OsStr, arguments: &[OsString]) -> Result<Ended, VerbError> {
    let failed = |source| VerbError::Program { name: program.display().to_string(), source };
    let mut signals = Signals::install().map_err(VerbError::Runtime)?;
    let (mut further, mut lost) = (FurtherSignals::install()?, handler(LOST)?);
    let mut changed = handler(Signal::CHILD)?;
    watch_parent(parent, Signal::CHILD).map_err(failed)?;
    let descendants = Descendants::adopt().map_err(failed)?;
    let (mut starter, has_group) = (this_program(STARTER, program, arguments), has_group());
    if has_group {
        starter.process_group(0);
    }
    let command = Pid::from_child(&starter.spawn().map_err(failed)?);
    // The guard must outlive a signal to the group of `lock`. That fails only for the leader of a session.
    let _ = setpgid(None, None);
    let kill = if has_group { kill_process_group } else { kill_process };
    let mut reach = Reach::Session;
    let status = loop {
        match wait(WaitOptions::NOHANG).map_err(|error| failed(error.into()))? {
            Some((child, status)) if child == command => break status,
            Some(_) => continue,
            None => {}
        }
        if reach == Reach::All || getppid() != Some(parent) {
            reach = Reach::All;
            // The command may have left its group. Either fails if it has ended, or belongs to another user.
            let _ = (kill(command, Signal::KILL), kill_process(command, Signal::KILL));
        }
        tokio::select! {
            _ = lost.recv() => reach = Reach::All,
            signal = further.next(&mut signals) => {
                let _ = kill(command, signal);
            }
            _ = changed.recv() => {}
            () = sleep(INTERVAL) => {}
        }
    };
    // What the command has left behind would run beside the next holder.
    if has_group {
        let _ = kill(command, Signal::KILL);
    }
    descendants.kill(if getppid() == Some(parent) { reach } else { Reach::All });
    Ok(ended(status.exit_status(), status.terminating_signal()))
}

/// Becomes the program. Returns only if that fails.
fn start(parent: Pid, program: &OsStr, arguments: &[OsString]) -> VerbError {
    let source = match watch_parent(parent, Signal::KILL) {
        Ok(()) => Command::new(program).args(arguments).exec(),
        Err(error) => error,
    };
    VerbError::Program { name: program.display().to_string(), source }
}

/// Requests a signal at the end of the parent, which only Linux can send. Fails if the parent has ended already.
#[cfg_attr(not(target_os = "linux"), expect(unused_variables, reason = "there is no such signal"))]
fn watch_parent(parent: Pid, signal: Signal) -> io::Result<()> {
    #[cfg(target_os = "linux")]
    rustix::process::set_parent_process_death_signal(Some(signal))?;
    if getppid() == Some(parent) {
        Ok(())
    } else {
        Err(io::Error::other("the process that holds the lock has ended"))
    }
}

fn this_program(name: &str, program: &OsStr, arguments: &[OsString]) -> Command {
    // After an upgrade of the package, the file of this process has no name. Linux still has it.
    let named = std::env::current_exe().ok().filter(|it| it.exists());
    let mut command = Command::new(named.unwrap_or_else(|| "/proc/self/exe".into()));
    command.arg0(name).arg(std::process::id().to_string()).arg(program).args(arguments);
    command
}
