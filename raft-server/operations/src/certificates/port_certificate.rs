//! The certificate of the port for clients of etcd. As with etcd, a node starts while it is not valid.

use std::time::SystemTime;

use raft_transport_quic::tls::TcpCertificate;
use tokio::sync::watch;

/// The certificate of the port, once a valid one was loaded.
#[derive(Clone, Debug)]
pub struct PortCertificate {
    /// Set at most once. The certificate in it follows the renewals.
    /// `None` while it is not valid.
    pub loaded: watch::Receiver<Option<TcpCertificate>>,
    /// Of the file that the start has found.
    pub first_not_after: SystemTime,
}

impl PortCertificate {
    pub(crate) fn get(&self) -> Option<TcpCertificate> {
        self.loaded.borrow().clone()
    }

    /// Waits until it is loaded; `None` if the node stops first.
    pub(crate) async fn until_loaded(mut self) -> Option<TcpCertificate> {
        let loaded = self.loaded.wait_for(Option::is_some).await.ok()?;
        loaded.clone()
    }

    pub(crate) fn not_after(&self) -> SystemTime {
        self.get().map_or(self.first_not_after, |it| it.not_after())
    }
}
