//! The keep-alives that wait for the leader.

use std::sync::atomic::{AtomicU64, Ordering};

use raft_server_store::etcd_types::Error;
use raft_server_store::etcd_types::store::Time;
use tokio::sync::{mpsc, oneshot};

/// A lease, and who waits for its renewal.
pub(crate) type Renewal = (i64, oneshot::Sender<Result<Time, Error>>);

/// Collects keep-alives, so that one call to the leader renews many leases. The budgets of identities bound them.
///
/// A call waits until the leader has applied the grants of all its leases. So new leases have calls of their own, and
/// so have those that this node does not know.
#[derive(Debug)]
pub(crate) struct Renewals {
    /// For leases that a leader has known, for later ones, and for unknown ones.
    queues: [mpsc::UnboundedSender<Renewal>; 3],
    /// The index of the latest grant that a leader has known.
    known_up_to: AtomicU64,
}

impl Renewals {
    pub(crate) fn new() -> (Self, [mpsc::UnboundedReceiver<Renewal>; 3]) {
        let [known, new, unknown] = [(); 3].map(|()| mpsc::unbounded_channel());
        let queues = [known.0, new.0, unknown.0];
        (Self { queues, known_up_to: AtomicU64::new(0) }, [known.1, new.1, unknown.1])
    }

    /// `granted_at` is `None` if this node does not know the lease.
    pub(crate) async fn renew(&self, lease: i64, granted_at: Option<u64>) -> Result<Time, Error> {
        let ((sender, time), [known, new, unknown]) = (oneshot::channel(), &self.queues);
        let queue = match granted_at {
            Some(index) if index <= self.known_up_to.load(Ordering::Relaxed) => known,
            Some(_) => new,
            None => unknown,
        };
        queue.send((lease, sender)).map_err(|_| Error::STOPPED)?;
        let time = time.await.map_err(|_| Error::STOPPED)??;
        self.known_up_to.fetch_max(granted_at.unwrap_or(0), Ordering::Relaxed);
        Ok(time)
    }
}
