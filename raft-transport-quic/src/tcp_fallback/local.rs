//! What the tasks of one socket share.

use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use quinn::AsyncUdpSocket;
use quinn::udp::Transmit;
use tokio::runtime::Handle;
use tokio::sync::{mpsc, watch};

use super::arrivals::Batch;

/// The local side of all streams and probes of a socket.
#[derive(Debug)]
pub(super) struct Local {
    /// The address that the socket is bound to.
    pub(super) ip: IpAddr,
    pub(super) arrivals: mpsc::Sender<Batch>,
    /// Changes when a route begins or ceases to use a stream.
    pub(super) route_changes: watch::Sender<()>,
    /// `None` once it is closed. The port must be free then, and tasks end a little later.
    udp: Mutex<Option<Arc<dyn AsyncUdpSocket>>>,
    runtime: Handle,
}

impl Local {
    pub(super) fn new(
        (udp, ip): (Arc<dyn AsyncUdpSocket>, IpAddr),
        arrivals: mpsc::Sender<Batch>,
        runtime: Handle,
    ) -> Self {
        let (route_changes, udp) = (watch::Sender::new(()), Mutex::new(Some(udp)));
        Self { ip, arrivals, route_changes, udp, runtime }
    }

    /// Runs a task until the socket is dropped, which has the receiver of the arrivals.
    pub(super) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        let arrivals = self.arrivals.clone();
        self.runtime.spawn(async move {
            tokio::select! {
                biased;
                () = task => {}
                () = arrivals.closed() => {}
            }
        });
    }

    /// Sends a datagram over UDP. It may be lost.
    pub(super) fn send(&self, contents: &[u8], destination: SocketAddr, src_ip: Option<IpAddr>) {
        if let Some(udp) = &*self.udp() {
            let transmit =
                Transmit { destination, ecn: None, contents, segment_size: None, src_ip };
            let _ = udp.try_send(&transmit);
        }
    }

    pub(super) fn close(&self) {
        *self.udp() = None;
    }

    fn udp(&self) -> MutexGuard<'_, Option<Arc<dyn AsyncUdpSocket>>> {
        self.udp.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
