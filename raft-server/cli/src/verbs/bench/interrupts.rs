//! The signals after which a load stops and its keys are deleted.

use std::io;

use raft_server_operations::process::signals::Signals;
use tokio::signal::unix::{Signal, SignalKind, signal};

use crate::verbs::lock_guard::ignores_hangups;

/// SIGINT, SIGTERM, and the loss of the terminal unless the command runs under `nohup`.
#[derive(Debug)]
pub(super) struct Interrupts {
    signals: Signals,
    hangup: Option<Signal>,
}

impl Interrupts {
    pub(super) fn install() -> io::Result<Self> {
        let hangup = (!ignores_hangups()).then(|| signal(SignalKind::hangup())).transpose()?;
        Ok(Self { signals: Signals::install()?, hangup })
    }

    /// Waits for a signal and returns its name.
    pub(super) async fn next(&mut self) -> &'static str {
        tokio::select! {
            name = self.signals.next() => name,
            Some(()) = async { self.hangup.as_mut()?.recv().await } => "SIGHUP",
        }
    }

    /// Waits for a signal of somebody who does not want to wait. A terminal that is lost may send SIGHUP twice.
    pub(super) async fn next_but_hangup(&mut self) -> &'static str {
        self.signals.next().await
    }
}
