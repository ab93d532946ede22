//! The implementation of the port.

use std::collections::BTreeMap;
use std::net::{TcpListener, TcpStream};
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::Duration;
use std::{fmt, io};

use bytes::Bytes;
use raft_core::ports::{
    HOST_MESSAGE_BYTES_MAX, Inbox, MembershipVersions, NotSent, PeerAddress, SnapshotTransfer,
    Transport,
};
use raft_core::{ClusterId, LogIndex, Message, NodeId, wire};

use crate::frame::{self, Head, PAYLOAD_BYTES_MAX, Purpose};
use crate::peers::Shared;
use crate::{handshake, messages, snapshots};

const INCOMING_MAX: usize = 256;
/// The standard library cannot interrupt an `accept` that blocks.
const ACCEPT_PAUSE: Duration = Duration::from_millis(10);

/// A transport over plain TCP. Addresses are `host:port`.
pub struct TcpTransport {
    shared: Arc<Shared>,
    /// The latest transfer to each peer. Removing one cancels it.
    transfers: Mutex<BTreeMap<NodeId, Arc<()>>>,
    /// The thread that accepts connections.
    listening: Mutex<Option<JoinHandle<()>>>,
}

impl TcpTransport {
    /// Starts to accept the connections of peers.
    ///
    /// # Errors
    /// When the listener cannot be used, or no thread can be started.
    pub fn start(
        cluster: ClusterId,
        node: NodeId,
        listener: TcpListener,
        inbox: Arc<dyn Inbox>,
    ) -> io::Result<Self> {
        listener.set_nonblocking(true)?;
        let (peers, reception) = (Mutex::default(), Mutex::default());
        let shared = Arc::new(Shared { cluster, node, inbox, peers, reception });
        let of_thread = Arc::clone(&shared);
        let listening = thread::Builder::new().spawn(move || listen(&of_thread, &listener))?;
        Ok(Self { shared, transfers: Mutex::default(), listening: Mutex::new(Some(listening)) })
    }

    /// Closes the connections and the port. Waits until no snapshot is being written.
    fn stop(&self) {
        self.shared.peers().stop();
        drop(lock(&self.listening).take().map(JoinHandle::join));
        drop(lock(&self.shared.reception));
    }
}

impl Transport for TcpTransport {
    raft_core::without! { certificate_expiry }

    fn send(&self, message: Message) {
        let mut payload = Vec::new();
        wire::encode(&message, &mut payload);
        let frame = frame::encode(&Head::Message, &payload);
        // Raft repeats what is lost.
        let _ = self.shared.peers().push(message.to, frame);
    }

    fn send_to_host(&self, to: NodeId, payload: Bytes) -> Result<(), NotSent> {
        if payload.len() > HOST_MESSAGE_BYTES_MAX {
            return Err(NotSent::Unsupported);
        }
        let frame = frame::encode(&Head::ForHost, &payload);
        self.shared.peers().push(to, frame)
    }

    fn set_peers(&self, peers: &[PeerAddress], membership_version: Option<LogIndex>) {
        self.set_peers_of(peers, MembershipVersions::in_force(membership_version));
    }

    fn set_peers_of(&self, peers: &[PeerAddress], versions: MembershipVersions) {
        let mut known = self.shared.peers();
        if known.is_stopped {
            return;
        }
        for node in known.replace(peers, versions) {
            let shared = Arc::clone(&self.shared);
            let in_set = Arc::downgrade(&known.set[&node].dialled);
            if node != shared.node {
                thread::spawn(move || messages::keep_connected(&shared, node, &in_set));
            }
        }
    }

    fn redial_time(&self) -> Duration {
        handshake::HANDSHAKE_TIMEOUT + messages::DIAL_PAUSE
    }

    fn send_snapshot(&self, transfer: SnapshotTransfer) {
        let (shared, owner) = (Arc::clone(&self.shared), Arc::new(()));
        let wanted = Arc::downgrade(&owner);
        lock(&self.transfers).insert(transfer.offer.message.to, owner);
        thread::spawn(move || snapshots::send(&shared, transfer, &wanted));
    }

    fn cancel_snapshot(&self, to: NodeId) {
        lock(&self.transfers).remove(&to);
    }

    fn message_bytes_max(&self) -> Option<u64> {
        Some(PAYLOAD_BYTES_MAX)
    }

    /// Blocks for a pause of the listener, and for a write of a snapshot that is in progress.
    fn free_resources(&self) -> Pin<Box<dyn Future<Output = ()> + Send + '_>> {
        Box::pin(async { self.stop() })
    }
}

impl Drop for TcpTransport {
    fn drop(&mut self) {
        self.stop();
    }
}

impl fmt::Debug for TcpTransport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TcpTransport").field("node", &self.shared.node).finish_non_exhaustive()
    }
}

/// Starts a thread for each connection, until the transport stops.
fn listen(shared: &Arc<Shared>, listener: &TcpListener) {
    let mut threads: Vec<JoinHandle<io::Result<()>>> = Vec::new();
    while !shared.peers().is_stopped {
        threads.retain(|thread| !thread.is_finished());
        match listener.accept() {
            Ok((stream, _)) if threads.len() < INCOMING_MAX => {
                let shared = Arc::clone(shared);
                threads.extend(thread::Builder::new().spawn(move || serve(&shared, stream)));
            }
            Ok(_) | Err(_) => thread::sleep(ACCEPT_PAUSE),
        }
    }
}

fn serve(shared: &Arc<Shared>, stream: TcpStream) -> io::Result<()> {
    let (connection, writer) = handshake::accept(shared, stream)?;
    match connection.hello.purpose {
        Purpose::Messages => messages::serve(&connection, writer),
        Purpose::Snapshot => snapshots::receive(&connection),
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
