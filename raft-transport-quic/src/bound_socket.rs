//! Takes the socket away from an endpoint, so that its port is free at a known time.

use std::io::{self, IoSliceMut};
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll};
use std::time::Duration;

use quinn::udp::{RecvMeta, Transmit};
use quinn::{AsyncUdpSocket, Endpoint, UdpPoller};
use tokio::time::sleep;

/// The pause between two looks at the users of a socket: quinn does not report the end of its tasks.
const PAUSE: Duration = Duration::from_millis(1);

/// The socket of an endpoint. quinn closes it with the last handle of the endpoint and of each connection.
#[derive(Debug)]
pub(crate) struct BoundSocket(Mutex<Option<Arc<dyn AsyncUdpSocket>>>);

impl BoundSocket {
    pub(crate) fn new(socket: Arc<dyn AsyncUdpSocket>) -> Self {
        Self(Mutex::new(Some(socket)))
    }

    /// Closes the socket of an endpoint that is closed. Waits until no connection has it.
    pub(crate) async fn close(&self, endpoint: &Endpoint, address: SocketAddr) {
        // An endpoint also keeps the socket before its present one.
        for _ in 0..2 {
            let _ = endpoint.rebind_abstract(Arc::new(NoSocket(address)));
        }
        while !self.close_if_unused() {
            sleep(PAUSE).await;
        }
    }

    fn close_if_unused(&self) -> bool {
        let mut socket = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        socket.take_if(|socket| Arc::strong_count(socket) == 1);
        socket.is_none()
    }
}

/// Receives nothing, and drops what is sent.
#[derive(Debug)]
struct NoSocket(SocketAddr);

impl AsyncUdpSocket for NoSocket {
    fn create_io_poller(self: Arc<Self>) -> Pin<Box<dyn UdpPoller>> {
        Box::pin(Self(self.0))
    }

    fn try_send(&self, _: &Transmit<'_>) -> io::Result<()> {
        Ok(())
    }

    fn poll_recv(
        &self,
        _: &mut Context<'_>,
        _: &mut [IoSliceMut<'_>],
        _: &mut [RecvMeta],
    ) -> Poll<io::Result<usize>> {
        Poll::Pending
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.0)
    }
}

impl UdpPoller for NoSocket {
    fn poll_writable(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}
