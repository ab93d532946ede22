//! What a node tells systemd: that it is ready, its role, and that it stops. Without `NOTIFY_SOCKET` nothing is
//! sent.

use std::convert::Infallible;
use std::ffi::OsStr;
use std::io;
#[cfg(target_os = "linux")]
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::time::{Duration, Instant};

use raft_core::{NodeId, RoleKind};
use raft_server_node::{Leadership, NodeHandle};
use sd_notify::NotifyState;

/// The name by which log filters select this file.
const TARGET: &str = "raft_server::supervisor";

/// The time between two reports of a start that is in progress.
const REPORT_INTERVAL: Duration = Duration::from_secs(2);
/// The pause after a check has found that the node does not serve yet.
const CHECK_PAUSE: Duration = Duration::from_millis(100);
/// How long a notification waits for room in the socket.
const SEND_TIME_MAX: Duration = Duration::from_secs(5);
/// How long systemd is asked to wait for the next report.
const PATIENCE: Duration = Duration::from_secs(60);

/// When a node is ready.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Readiness {
    /// When its ports are open. The first leader needs every node, and an operator starts them one after another.
    PortsOpen,
    /// When it has joined its cluster and serves a linearizable read, as with etcd. So a rolling restart stops at the
    /// first member that does not return.
    Serving,
}

/// Awaits the start of a node, and extends its time limit meanwhile: the recovery of a long log takes minutes,
/// and would begin again after each timeout.
pub async fn while_starting<T>(start: impl Future<Output = T>) -> T {
    tokio::select! {
        biased;
        never = report_start() => match never {},
        started = start => started,
    }
}

/// Reports that the node is ready once `is_ready` returns true, and then each change of its role or leader.
pub(crate) async fn report_running<F: Future<Output = bool>>(
    node: &NodeHandle,
    id: NodeId,
    is_ready: impl Fn() -> F,
) -> Infallible {
    let mut reported: Option<Instant> = None;
    while !is_ready().await {
        if reported.is_none_or(|at| at.elapsed() >= REPORT_INTERVAL) {
            reported = Some(Instant::now());
            let leadership = node.leadership();
            let status = format!("{}, and does not serve yet", status(id, &leadership));
            // A node with a leader catches up, which may need a snapshot. Without one the time limit applies.
            let extension = leadership.leader.map(|_| extension(PATIENCE));
            notify(&Vec::from_iter([NotifyState::Status(&status)].into_iter().chain(extension)));
        }
        tokio::time::sleep(CHECK_PAUSE).await;
    }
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
    let Some(name) = std::env::var_os("NOTIFY_SOCKET").filter(|name| !name.is_empty()) else {
        return;
    };
    let message: String = states.iter().map(|state| state.to_string() + "\n").collect();
    if let Err(error) = send(&name, &message) {
        tracing::warn!(target: TARGET, %error, "cannot notify systemd at the socket that NOTIFY_SOCKET names");
    }
}

fn send(name: &OsStr, message: &str) -> io::Result<()> {
    let socket = UnixDatagram::unbound()?;
    socket.set_write_timeout(Some(SEND_TIME_MAX))?;
    socket.send_to_addr(message.as_bytes(), &address(name)?).map(drop)
}

/// A name that begins with `@` is in the abstract namespace, which `sd_notify::notify` would take for a path.
fn address(name: &OsStr) -> io::Result<SocketAddr> {
    #[cfg(target_os = "linux")]
    if let Some(name) = name.as_encoded_bytes().strip_prefix(b"@") {
        return SocketAddr::from_abstract_name(name);
    }
    SocketAddr::from_pathname(name)
}

#[cfg(test)]
mod tests {
    #[cfg(target_os = "linux")]
    #[test]
    fn notification_reaches_a_socket_in_the_abstract_namespace() {
        use super::*;

        let name = format!("raft-notify-{}", fastrand::u64(..));
        let bound = SocketAddr::from_abstract_name(&name).unwrap();
        let systemd = UnixDatagram::bind_addr(&bound).unwrap();
        send(OsStr::new(&format!("@{name}")), "READY=1\n").unwrap();
        let mut message = [0; 16];
        let length = systemd.recv(&mut message).unwrap();
        assert_eq!(&message[..length], b"READY=1\n");
    }
}
