//! Runs a program for as long as a lock is held.

use std::ffi::{OsStr, OsString};
use std::io::IsTerminal;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::process::ExitStatusExt;

use raft_server_client::Lock;
use raft_server_operations::process::signals::Signals;
use raft_server_program::verbs::{Ended, VerbError};
use rustix::process::{Pid, Signal, kill_process, kill_process_group};
use tokio::process::Command;
use tokio::signal::unix::{SignalKind, signal};

/// Shells add this to the number of the signal that has ended a program.
const SIGNALLED: i32 = 128;

/// Runs a program, and kills it if the lock is lost.
pub(super) async fn run_while_held(
    what: &'static str,
    lock: &Lock,
    (program, arguments): (&OsString, &[OsString]),
    signals: &mut Signals,
) -> Result<Ended, VerbError> {
    let failed = |source| VerbError::Program { name: program.display().to_string(), source };
    let mut command = Command::new(program);
    command.args(arguments).kill_on_drop(true);
    command.env("RAFT_LOCK_KEY", OsStr::from_bytes(lock.key()));
    command.env("RAFT_LOCK_REVISION", lock.revision().to_string());
    // In a group of its own, its children end with it. But it could not read from a terminal there.
    let has_group = !std::io::stdin().is_terminal();
    if has_group {
        command.process_group(0);
    }
    let handler = |kind| signal(kind).map_err(VerbError::Runtime);
    let mut hangup = (!ignores_hangups()).then(|| handler(SignalKind::hangup())).transpose()?;
    let mut quit = handler(SignalKind::quit())?;
    // Ctrl-Z would stop the renewals, and not the program.
    let stop = SignalKind::from_raw(Signal::TSTP.as_raw());
    let _ignored = has_group.then(|| handler(stop)).transpose()?;
    if !lock.is_held() {
        return Err(VerbError::Lost { what, loss: lock.lost().await });
    }
    let mut child = command.spawn().map_err(failed)?;
    let process = child.id().and_then(|id| Pid::from_raw(i32::try_from(id).ok()?));
    let kill = if has_group { kill_process_group } else { kill_process };
    // It fails only if the program has ended.
    let send = |signal| process.map(|process| kill(process, signal).is_ok());
    let status = loop {
        let signal = tokio::select! {
            biased;
            loss = lock.lost() => {
                send(Signal::KILL);
                child.wait().await.map_err(failed)?;
                return Err(VerbError::Lost { what, loss });
            }
            status = child.wait() => break status.map_err(failed)?,
            name = signals.next() => if name == "SIGINT" { Signal::INT } else { Signal::TERM },
            Some(()) = async { hangup.as_mut()?.recv().await } => Signal::HUP,
            _ = quit.recv() => Signal::QUIT,
        };
        send(signal);
    };
    if has_group {
        // What it has left behind would run beside the next holder.
        send(Signal::KILL);
    }
    let code = status.code().or_else(|| status.signal().map(|signal| SIGNALLED + signal));
    Ok(Ended::Exited(code.and_then(|code| u8::try_from(code).ok()).unwrap_or(1)))
}

/// Whether this process runs under `nohup`. A handler would undo that, also for the program.
pub(super) fn ignores_hangups() -> bool {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let ignored = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let mask = ignored.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok());
    mask.is_some_and(|mask| mask & (1 << (Signal::HUP.as_raw() - 1)) != 0)
}
