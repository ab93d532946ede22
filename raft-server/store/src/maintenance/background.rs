//! A thread for one kind of background work.

use std::sync::mpsc::{self, Receiver, RecvTimeoutError, SyncSender, TrySendError};
use std::sync::{Arc, Weak};
use std::thread::JoinHandle;
use std::time::Duration;

/// The name by which log filters select this file.
const TARGET: &str = "raft_server::kv::state_machine::background";

/// A thread that executes one task each time it is requested, and again when the task requests that.
#[derive(Debug)]
pub(crate) struct Background {
    name: &'static str,
    wake: Option<Arc<SyncSender<()>>>,
    thread: Option<JoinHandle<()>>,
}

impl Background {
    /// The task returns the time after which it is due again without a request, if it is.
    pub(crate) fn start(
        name: &'static str,
        mut task: impl FnMut() -> Option<Duration> + Send + 'static,
    ) -> std::io::Result<Self> {
        // One request may be queued. Further ones are not needed: the task considers everything
        // that was written before it began.
        let (wake, requests) = mpsc::sync_channel(1);
        let run = move || {
            let mut again = None;
            while is_due(&requests, again) {
                again = task();
            }
        };
        let thread = std::thread::Builder::new().name(name.to_owned()).spawn(run)?;
        Ok(Self { name, wake: Some(Arc::new(wake)), thread: Some(thread) })
    }

    /// Requests the task; a task that begins later considers everything written until now.
    pub(crate) fn request(&self) {
        let Some(wake) = &self.wake else { return };
        match wake.try_send(()) {
            Ok(()) | Err(TrySendError::Full(())) => {}
            Err(TrySendError::Disconnected(())) => {
                tracing::error!(target: TARGET, thread = self.name, "a background thread has stopped");
            }
        }
    }

    /// Where others request the task. It does not keep the thread running.
    pub(crate) fn wake(&self) -> Weak<SyncSender<()>> {
        self.wake.as_ref().map(Arc::downgrade).unwrap_or_default()
    }

    /// Accepts no further requests. Returns whether the thread still runs.
    pub(crate) fn close(&mut self) -> bool {
        self.wake = None;
        self.thread.as_ref().is_some_and(|thread| !thread.is_finished())
    }

    /// Waits until the thread has ended. Call [`Background::close`] first.
    pub(crate) fn join(&mut self) {
        let Some(thread) = self.thread.take() else { return };
        if thread.join().is_err() {
            tracing::error!(target: TARGET, thread = self.name, "a background thread panicked");
        }
    }
}

/// Waits for a request, or until the time is over. Returns false if there will be no request any more.
fn is_due(requests: &Receiver<()>, again: Option<Duration>) -> bool {
    match again {
        None => requests.recv().is_ok(),
        Some(time) => match requests.recv_timeout(time) {
            Ok(()) | Err(RecvTimeoutError::Timeout) => true,
            Err(RecvTimeoutError::Disconnected) => false,
        },
    }
}
