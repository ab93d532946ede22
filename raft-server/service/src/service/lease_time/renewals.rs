//! The keep-alives that wait for the leader.

use std::sync::atomic::{AtomicU64, Ordering};

use raft_server_store::etcd_types::Error;
use raft_server_store::etcd_types::store::Time;
use tokio::sync::{mpsc, oneshot};

/// A lease, and who waits for its renewal.
pub(crate) type Renewal = (i64, oneshot::Sender<Result<Time, Error>>);

/// Collects keep-alives, so that one call to the leader renews many leases. The budgets of identities bound them.
///
/// A call waits until the leader has applied the grants of all its leases. So new leases have calls of their own.
#[derive(Debug)]
pub(crate) struct Renewals {
    /// For leases that a leader has known, and for later ones.
    queues: [mpsc::UnboundedSender<Renewal>; 2],
    /// The index of the latest grant that a leader has known.
    known_up_to: AtomicU64,
}

impl Renewals {
    pub(crate) fn new() -> (Self, [mpsc::UnboundedReceiver<Renewal>; 2]) {
        let [(known, of_known), (new, of_new)] = [(); 2].map(|()| mpsc::unbounded_channel());
        (Self { queues: [known, new], known_up_to: AtomicU64::new(0) }, [of_known, of_new])
    }

    pub(crate) async fn renew(&self, lease: i64, granted_at: u64) -> Result<Time, Error> {
        let (sender, time) = oneshot::channel();
        let is_new = granted_at > self.known_up_to.load(Ordering::Relaxed);
        self.queues[usize::from(is_new)].send((lease, sender)).map_err(|_| Error::STOPPED)?;
        let time = time.await.map_err(|_| Error::STOPPED)??;
        self.known_up_to.fetch_max(granted_at, Ordering::Relaxed);
        Ok(time)
    }
}
