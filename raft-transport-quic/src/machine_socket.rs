//! A UDP socket of this machine that needs fewer system calls than that of quinn.

use std::fmt;
use std::io::{self, ErrorKind, IoSliceMut};
use std::net::{SocketAddr, UdpSocket};
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, ready};

use quinn::udp::{BATCH_SIZE, RecvMeta, Transmit, UdpSocketState};
use quinn::{AsyncUdpSocket, UdpPoller};
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;
use tokio::runtime::Handle;

/// The runtime watches it for room to send only while it is full. Otherwise each datagram that leaves it is an event,
/// which wakes a thread.
#[derive(Debug)]
pub(crate) struct MachineSocket {
    socket: AsyncFd<UdpSocket>,
    state: UdpSocketState,
    /// While it is full: a second descriptor, which is watched for room.
    full: Mutex<Option<Arc<AsyncFd<UdpSocket>>>>,
    runtime: Handle,
}

impl MachineSocket {
    /// Registers a socket with a runtime.
    pub(crate) fn new(socket: UdpSocket, runtime: &Handle) -> io::Result<Arc<Self>> {
        let state = UdpSocketState::new((&socket).into())?;
        let socket = register(socket, Interest::READABLE, runtime)?;
        Ok(Arc::new(Self { socket, state, full: Mutex::new(None), runtime: runtime.clone() }))
    }

    /// A send has found the socket full.
    fn watch_for_room(&self) -> io::Result<()> {
        let mut full = self.full();
        if full.is_none() {
            let second = self.socket.get_ref().try_clone()?;
            *full = Some(Arc::new(register(second, Interest::WRITABLE, &self.runtime)?));
        }
        Ok(())
    }

    async fn room(self: Arc<Self>, watched: Arc<AsyncFd<UdpSocket>>) -> io::Result<()> {
        drop(watched.writable().await?);
        self.full().take_if(|full| Arc::ptr_eq(full, &watched));
        Ok(())
    }

    fn full(&self) -> MutexGuard<'_, Option<Arc<AsyncFd<UdpSocket>>>> {
        self.full.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl AsyncUdpSocket for MachineSocket {
    fn create_io_poller(self: Arc<Self>) -> Pin<Box<dyn UdpPoller>> {
        Box::pin(Poller { socket: self, room: None })
    }

    fn try_send(&self, transmit: &Transmit<'_>) -> io::Result<()> {
        // The only error is that the socket is full. If nobody can wait for room, the datagram is lost.
        self.state
            .send(self.socket.get_ref().into(), transmit)
            .or_else(|full| self.watch_for_room().map_or(Ok(()), |()| Err(full)))
    }

    fn poll_recv(
        &self,
        context: &mut Context<'_>,
        buffers: &mut [IoSliceMut<'_>],
        meta: &mut [RecvMeta],
    ) -> Poll<io::Result<usize>> {
        loop {
            let mut readable = ready!(self.socket.poll_read_ready(context))?;
            match self.state.recv(self.socket.get_ref().into(), buffers, meta) {
                Ok(received) => {
                    // The socket is empty, which another call would only confirm. A later datagram is a new event.
                    if received < buffers.len().min(BATCH_SIZE) {
                        readable.clear_ready();
                    }
                    return Poll::Ready(Ok(received));
                }
                Err(error) if error.kind() == ErrorKind::WouldBlock => readable.clear_ready(),
                // It concerns one datagram, and would end the endpoint.
                Err(_) => {}
            }
        }
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.socket.get_ref().local_addr()
    }

    fn max_transmit_segments(&self) -> usize {
        self.state.max_gso_segments()
    }

    fn max_receive_segments(&self) -> usize {
        self.state.gro_segments()
    }

    fn may_fragment(&self) -> bool {
        self.state.may_fragment()
    }
}

/// Tokio's own `UdpSocket` is always watched for room, too.
#[allow(
    deprecated,
    reason = "it is for types that may close their descriptor; this socket is owned, and never replaced"
)]
fn register(
    socket: UdpSocket,
    interest: Interest,
    runtime: &Handle,
) -> io::Result<AsyncFd<UdpSocket>> {
    let _inside = runtime.enter();
    AsyncFd::with_interest(socket, interest)
}

/// Lets one connection wait for room.
struct Poller {
    socket: Arc<MachineSocket>,
    room: Option<Pin<Box<dyn Future<Output = io::Result<()>> + Send + Sync>>>,
}

impl UdpPoller for Poller {
    fn poll_writable(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let Self { socket, room } = &mut *self;
        if room.is_none()
            && let Some(watched) = socket.full().clone()
        {
            *room = Some(Box::pin(Arc::clone(socket).room(watched)));
        }
        let Some(waiting) = room else { return Poll::Ready(Ok(())) };
        let outcome = ready!(waiting.as_mut().poll(context));
        *room = None;
        Poll::Ready(outcome)
    }
}

impl fmt::Debug for Poller {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Poller").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;
    use std::net::Ipv4Addr;
    use std::task::Waker;
    use std::time::Duration;

    use tokio::time::timeout;

    use super::*;

    fn bound() -> Arc<MachineSocket> {
        let socket = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        MachineSocket::new(socket, &Handle::current()).unwrap()
    }

    /// No further event announces those that a full batch leaves in the socket.
    #[tokio::test]
    async fn every_datagram_is_received_whether_or_not_it_fills_a_batch() {
        let socket = bound();
        let destination = socket.local_addr().unwrap();
        let transmit =
            Transmit { destination, ecn: None, contents: b"x", segment_size: None, src_ip: None };
        for mut waiting in [1, 2, 5, 1] {
            (0..waiting).for_each(|_| socket.try_send(&transmit).unwrap());
            while waiting > 0 {
                let (mut bytes, mut meta) = ([[0; 8]; 2], [RecvMeta::default(); 2]);
                let mut buffers = bytes.each_mut().map(|it| IoSliceMut::new(it));
                let received =
                    poll_fn(|context| socket.poll_recv(context, &mut buffers, &mut meta));
                waiting -= timeout(Duration::from_secs(10), received).await.unwrap().unwrap();
            }
        }
    }

    #[tokio::test]
    async fn all_connections_wait_for_room_in_a_full_socket_and_then_it_is_no_longer_watched() {
        let socket = bound();
        let mut pollers = [(); 2].map(|()| Arc::clone(&socket).create_io_poller());
        let mut have_room = || {
            let context = &mut Context::from_waker(Waker::noop());
            pollers.each_mut().map(|poller| poller.as_mut().poll_writable(context).is_ready())
        };
        assert_eq!(have_room(), [true; 2]);
        socket.watch_for_room().unwrap();
        assert_eq!(have_room(), [false; 2]);
        for poller in &mut pollers {
            poll_fn(|context| poller.as_mut().poll_writable(context)).await.unwrap();
        }
        assert!(socket.full().is_none());
    }
}
