//! What a node tells systemd: that it is ready, its role, and that it stops. Without `NOTIFY_SOCKET` nothing is
//! sent.
//!
//! A node is ready when its ports are open. It does not wait for a leader: the first one needs every node, and
//! an operator starts them one after another.

use std::convert::Infallible;
use std::time::{Duration, Instant};

use raft_core::{NodeId, RoleKind};
use raft_server_node::{Leadership, NodeHandle};
use sd_notify::NotifyState;

/// The name by which log filters select this file.
const TARGET: &str = "raft_server::supervisor";

/// The time between two reports of a start that is in progress.
const REPORT_INTERVAL: Duration = Duration::from_secs(2);
/// How long systemd is asked to wait for the next report.
const PATIENCE: Duration = Duration::from_secs(60);

/// Awaits the start of a node, and extends its time limit meanwhile: the recovery of a long log takes minutes,
/// and would begin again after each timeout.
pub async fn while_starting<T>(start: impl Future<Output = T>) -> T {
    tokio::select! {
        biased;
        never = report_start() => match never {},
        started = start => started,
    }
}

/// Reports that the node is ready, and then each change of its role or leader.
pub(crate) async fn report_running(node: &NodeHandle, id: NodeId) -> Infallible {
    let mut leadership = node.subscribe();
    let first = status(id, &leadership.borrow_and_update());
    notify(&[NotifyState::Ready, NotifyState::Status(&first)]);
    while leadership.changed().await.is_ok() {
        let status = status(id, &leadership.borrow_and_update());
        notify(&[NotifyState::Status(&status)]);
    }
    std::future::pending().await
}

/// Reports the begin of a shutdown. It takes up to `grace` three times: for the node, its tasks and its stores.
pub(crate) fn report_stopping(grace: Duration) {
    let limit = grace.saturating_mul(3).saturating_add(PATIENCE);
    notify(&[NotifyState::Stopping, NotifyState::Status("shutting down"), extension(limit)]);
}

async fn report_start() -> Infallible {
    let begin = Instant::now();
    loop {
        let status = format!("opening the data directory ({} s)", begin.elapsed().as_secs());
        notify(&[NotifyState::Status(&status), extension(PATIENCE)]);
        tokio::time::sleep(REPORT_INTERVAL).await;
    }
}

/// The line that `systemctl status` shows.
fn status(id: NodeId, leadership: &Leadership) -> String {
    let term = leadership.term;
    match leadership.leader {
        _ if leadership.role == RoleKind::Leader => format!("node {id} leads in term {term}"),
        Some(leader) => format!("node {id} follows node {leader} in term {term}"),
        None => format!("node {id} knows no leader in term {term}"),
    }
}

fn extension(time: Duration) -> NotifyState<'static> {
    NotifyState::ExtendTimeoutUsec(u32::try_from(time.as_micros()).unwrap_or(u32::MAX))
}

fn notify(states: &[NotifyState<'_>]) {
    if let Err(error) = sd_notify::notify(false, states) {
        tracing::warn!(target: TARGET, %error, "cannot notify systemd at the socket that NOTIFY_SOCKET names");
    }
}
