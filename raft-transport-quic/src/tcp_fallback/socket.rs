//! The socket that an endpoint sees: UDP, and the streams.

use std::io::{self, IoSliceMut};
use std::net::{SocketAddr, TcpListener};
use std::pin::Pin;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll};

use quinn::udp::{RecvMeta, Transmit};
use quinn::{AsyncUdpSocket, UdpPoller};
use tokio::runtime::Handle;

use super::accepted::Accepted;
use super::arrivals::Arrivals;
use super::local::Local;
use super::probe;
use super::routes::{Routes, Tables};

/// What an endpoint does with its socket.
#[derive(Debug)]
pub(crate) enum Role {
    /// It only dials.
    Client,
    /// It also accepts connections: over UDP, and at this port.
    Server(Option<TcpListener>),
}

/// A UDP socket with the fallback to TCP. Dropping it frees both ports at once.
#[derive(Debug)]
pub(crate) struct FallbackSocket {
    udp: Arc<dyn AsyncUdpSocket>,
    tables: Arc<Tables>,
    arrivals: Mutex<Arrivals>,
    is_server: bool,
}

impl FallbackSocket {
    /// Wraps a socket. Its tasks run on `runtime`.
    pub(crate) fn wrap(
        udp: Arc<dyn AsyncUdpSocket>,
        role: Role,
        runtime: &Handle,
    ) -> io::Result<(Arc<dyn AsyncUdpSocket>, Routes)> {
        let _inside = runtime.enter();
        let (is_server, listener) = match role {
            Role::Client => (false, None),
            Role::Server(listener) => (true, listener),
        };
        let listener = listener.map(tokio::net::TcpListener::from_std).transpose()?;
        let (sender, arrivals) = Arrivals::new();
        let local = Local::new((Arc::clone(&udp), udp.local_addr()?.ip()), sender, runtime.clone());
        let listens = listener.is_some();
        let tables = Arc::new(Tables::new(local, Accepted::new(listener)));
        if listens {
            tables.local.spawn(Arc::clone(&tables.accepted).run(Arc::clone(&tables.local)));
        }
        let routes = Routes(Some(Arc::clone(&tables)));
        Ok((Arc::new(Self { udp, tables, arrivals: Mutex::new(arrivals), is_server }), routes))
    }

    /// Looks at the datagrams in one buffer before the endpoint does.
    fn on_received(&self, buffer: &mut [u8], meta: &RecvMeta) {
        for datagram in buffer[..meta.len].chunks_mut(meta.stride.max(1)) {
            if let Some(token) = probe::responds_to(datagram) {
                self.tables.route(meta.addr).inspect(|route| route.on_response(token));
            } else if self.is_server && probe::turn_into_response(datagram) {
                self.tables.local.send(datagram, meta.addr, meta.dst_ip);
            }
        }
        if !self.is_server {
            // A node has few peers, but may have thousands of clients: those that get responses probe rarely.
            self.tables.route(meta.addr).inspect(|route| route.postpone_check());
        } else if let Some(stream) = self.tables.accepted.stream(meta.addr) {
            stream.shares_address.store(true, Ordering::Relaxed);
        }
    }
}

impl AsyncUdpSocket for FallbackSocket {
    fn create_io_poller(self: Arc<Self>) -> Pin<Box<dyn UdpPoller>> {
        Arc::clone(&self.udp).create_io_poller()
    }

    fn try_send(&self, transmit: &Transmit<'_>) -> io::Result<()> {
        let Transmit { destination, contents, segment_size, src_ip, .. } = *transmit;
        // quinn names the source for the connections that it has accepted, and only for those. They must not take the
        // route of this side: the side that has dialled ignores packets from any other address.
        let stream = match src_ip {
            Some(_) => self.tables.accepted.stream(destination),
            None => self.tables.route_or_new(destination).on_send(contents),
        };
        let Some(stream) = stream else { return self.udp.try_send(transmit) };
        stream.send(contents.chunks(segment_size.unwrap_or(contents.len()).max(1)));
        if stream.shares_address.load(Ordering::Relaxed) {
            // Each of the two endpoints ignores the datagrams for the other one.
            let _ = self.udp.try_send(transmit);
        }
        Ok(())
    }

    fn poll_recv(
        &self,
        context: &mut Context<'_>,
        buffers: &mut [IoSliceMut<'_>],
        meta: &mut [RecvMeta],
    ) -> Poll<io::Result<usize>> {
        // Half of the buffers at most, so that neither protocol keeps the other one waiting.
        let half = buffers.len().div_ceil(2);
        let mut arrivals = self.arrivals.lock().unwrap_or_else(PoisonError::into_inner);
        let over_tcp = arrivals.take(context, &mut buffers[..half], meta);
        let (buffers, meta) = (&mut buffers[over_tcp..], &mut meta[over_tcp..]);
        if buffers.is_empty() {
            return Poll::Ready(Ok(over_tcp));
        }
        match self.udp.poll_recv(context, buffers, meta) {
            Poll::Ready(Ok(over_udp)) => {
                for (buffer, meta) in buffers.iter_mut().zip(&meta[..over_udp]) {
                    self.on_received(buffer, meta);
                }
                Poll::Ready(Ok(over_tcp + over_udp))
            }
            Poll::Ready(Err(_)) | Poll::Pending if over_tcp > 0 => Poll::Ready(Ok(over_tcp)),
            other @ (Poll::Ready(Err(_)) | Poll::Pending) => other,
        }
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.udp.local_addr()
    }

    fn max_transmit_segments(&self) -> usize {
        self.udp.max_transmit_segments()
    }

    fn max_receive_segments(&self) -> usize {
        self.udp.max_receive_segments()
    }

    fn may_fragment(&self) -> bool {
        self.udp.may_fragment()
    }
}

impl Drop for FallbackSocket {
    fn drop(&mut self) {
        self.tables.close();
    }
}
