//! How a driver ends.

use std::mem;
use std::ops::ControlFlow;
use std::panic::{self, AssertUnwindSafe};
use std::time::Duration;

use raft_core::RoleKind;
use tokio::time::{Instant, timeout};

use super::state::Driver;
use crate::error::StopReason;
use crate::mailbox::Arrivals;
use crate::shared::PublishedStatus;

/// The name by which filters of logs select these lines.
const TARGET: &str = "raft_server::node::driver";

/// How long a shutdown waits for the transport, whose transfers may wait for a disk that does not respond.
const TRANSPORT_END_TIME_MAX: Duration = Duration::from_secs(2);

impl Driver {
    /// Whether the node stops: a part of it has failed, the core has halted, or a shutdown was
    /// requested and no request is pending or the time for that is over.
    pub(super) fn check_stop(&mut self, arrivals: &mut Arrivals) -> ControlFlow<StopReason> {
        if let Some(reason) = arrivals.failure.take() {
            return ControlFlow::Break(reason);
        }
        if let Some(reason) = self.ending.halt.take() {
            return ControlFlow::Break(StopReason::Halted(*reason));
        }
        if mem::take(&mut arrivals.shutdown) {
            self.ending.begin_drain();
        }
        match self.ending.drain_deadline {
            Some(deadline) if self.requests.is_empty() || deadline <= Instant::now() => {
                ControlFlow::Break(StopReason::Shutdown)
            }
            Some(_) | None => ControlFlow::Continue(()),
        }
    }

    /// Waits until the threads have finished their work, ends all requests, and frees the transport.
    pub(super) async fn shut_down(mut self: Box<Self>, reason: StopReason) {
        if let Some(incidents) = &mut self.incidents {
            incidents.note_stop(self.now, &mut self.core, &self.shared, &reason);
            incidents.on_stop(self.now, &self.core, &reason);
        }
        self.publish_last_status();
        self.shared.leading.send(None);
        self.shared.mailbox.stop();
        self.snapshots.on_role(RoleKind::Follower, &*self.transport);
        if matches!(reason, StopReason::Shutdown) {
            self.store_commit();
            self.threads.submit();
            self.threads.submit_to_applier();
        } else if let Some(retirement) = reason.retirement() {
            self.store_with_mark(Some(retirement.mark()));
            self.threads.submit();
        }
        let left_behind = self.threads.finish().await;
        let mut remaining = self.shared.mailbox.close();
        for report in remaining.applier_reports.drain(..) {
            // The core takes no further inputs.
            drop(self.requests.complete(report));
        }
        self.requests.abandon_all(self.leadership.leader);
        self.counters.pending.set(0);
        self.counters.pending_proposals.set(0);
        remaining.proposals.extend(self.next_batch.take());
        if let Some(waiting) = &mut self.reviews.changing().waiting {
            waiting.return_to(&mut remaining);
        }
        // The check before the state machine is closed may find the cause of another failure.
        let changed = remaining.failure.take_if(|it| matches!(it, StopReason::DirectoryChanged(_)));
        remaining.refuse_requests();
        let reason = match (changed.unwrap_or(reason), left_behind) {
            (StopReason::Shutdown, Some(thread)) => {
                StopReason::ShutdownTimedOut { port: thread.port() }
            }
            (reason, _) => reason,
        };
        if matches!(reason, StopReason::Shutdown) {
            tracing::info!(target: TARGET, "the node has shut down");
        } else {
            let error: &dyn std::error::Error = &reason;
            tracing::error!(target: TARGET, error, "the node has stopped");
        }
        self.stop.reason = Some(Box::new(reason));
        self.shared.close_snapshots();
        let freed = async {
            self.transport.free_resources().await;
            if left_behind.is_none() {
                self.snapshots.close().await;
            }
        };
        if timeout(TRANSPORT_END_TIME_MAX, freed).await.is_err() {
            tracing::warn!(target: TARGET, "the transport still has its port or the snapshot store");
        }
        if let Some(incidents) = &self.incidents {
            incidents.last_saved().await;
        }
    }

    fn publish_last_status(&self) {
        // A core that has panicked in a step may panic again.
        let status =
            panic::catch_unwind(AssertUnwindSafe(|| PublishedStatus::of(&self.core, self.now)));
        if let Ok(status) = status {
            self.shared.publish_status(status);
        }
    }
}

impl Drop for Driver {
    fn drop(&mut self) {
        // The runtime drops a driver that has not shut down.
        if self.stop.reason.is_none() {
            self.publish_last_status();
        }
        self.incidents.iter().for_each(|it| it.on_drop(self.now, &self.core));
        if let Some(simulation) = self.clock.host().simulation() {
            simulation.core_ended(&self.core);
        }
    }
}
