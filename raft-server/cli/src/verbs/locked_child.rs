//! Runs a program for as long as a lock is held.

use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::process::ExitStatusExt;

use raft_server_client::Lock;
use raft_server_operations::process::signals::Signals;
use raft_server_program::verbs::{Ended, VerbError};
use rustix::process::{Pid, Signal, kill_process};
use tokio::process::Command;

use super::descendants::{Descendants, Reach};
use super::lock_guard::{FurtherSignals, LOST, ended, guard_of, handler, has_group};

/// Runs a program under a guard, which kills it if the lock is lost or this process ends.
pub(super) async fn run_while_held(
    what: &'static str,
    lock: &Lock,
    (program, arguments): (&OsString, &[OsString]),
    signals: &mut Signals,
) -> Result<Ended, VerbError> {
    let failed = |source| VerbError::Program { name: program.display().to_string(), source };
    let mut command = Command::from(guard_of(program, arguments));
    command.env("RAFT_LOCK_KEY", OsStr::from_bytes(lock.key()));
    command.env("RAFT_LOCK_REVISION", lock.revision().to_string());
    let mut further = FurtherSignals::install()?;
    // Ctrl-Z would stop the renewals, and not the program.
    let _ignored = has_group().then(|| handler(Signal::TSTP)).transpose()?;
    let descendants = Descendants::adopt().map_err(failed)?;
    if !lock.is_held() {
        return Err(VerbError::Lost { what, loss: lock.lost().await });
    }
    let mut guard = command.spawn().map_err(failed)?;
    let process = guard.id().and_then(|id| Pid::from_raw(i32::try_from(id).ok()?));
    // It fails only if the guard has ended.
    let send = |signal| process.map(|process| kill_process(process, signal).is_ok());
    let loss = loop {
        tokio::select! {
            biased;
            loss = lock.lost() => {
                send(LOST);
                send(Signal::CONT);
                break Some(loss);
            }
            _ = guard.wait() => break None,
            signal = further.next(signals) => {
                send(signal);
            }
        }
    };
    let status = guard.wait().await.map_err(failed)?;
    // A guard that was killed has left its work to this process.
    if loss.is_some() || status.signal().is_some() {
        descendants.kill(Reach::All);
    }
    match loss {
        Some(loss) => Err(VerbError::Lost { what, loss }),
        None => Ok(ended(status.code(), status.signal())),
    }
}
