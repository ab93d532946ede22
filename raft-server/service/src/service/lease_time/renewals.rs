//! The keep-alives that wait for the leader.

use raft_server_store::etcd_types::Error;
use raft_server_store::etcd_types::store::Time;
use tokio::sync::{mpsc, oneshot};

/// A lease, and who waits for its renewal.
pub(crate) type Renewal = (i64, oneshot::Sender<Result<Time, Error>>);

/// Collects keep-alives, so that one call to the leader renews many leases. The budgets of identities bound them.
#[derive(Debug)]
pub(crate) struct Renewals(mpsc::UnboundedSender<Renewal>);

impl Renewals {
    pub(crate) fn new() -> (Self, mpsc::UnboundedReceiver<Renewal>) {
        let (sender, receiver) = mpsc::unbounded_channel();
        (Self(sender), receiver)
    }

    pub(crate) async fn renew(&self, lease: i64) -> Result<Time, Error> {
        let (sender, time) = oneshot::channel();
        self.0.send((lease, sender)).map_err(|_| Error::STOPPED)?;
        time.await.map_err(|_| Error::STOPPED)?
    }
}
