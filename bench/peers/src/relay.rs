//! A proxy that delays UDP and TCP alike. It needs no privileges, and no `netem` in the kernel.

use std::collections::hash_map::{Entry, HashMap};
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use rustix::net::sockopt::set_socket_recv_buffer_size;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream, UdpSocket};
use tokio::runtime::{Builder, Runtime};
use tokio::spawn;
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};
use tokio::time::{Instant, sleep_until};

const READ_BYTES: usize = 64 << 10;
/// A smaller buffer loses datagrams while the nodes have all processors.
const SOCKET_BUFFER_BYTES: usize = 4 << 20;

/// Bytes on their way, with the time at which they were sent.
type Link = UnboundedSender<(Instant, Vec<u8>)>;

/// Forwards on a thread of its own, until it is dropped.
#[derive(Debug)]
pub(crate) struct Relay(Option<Runtime>);

impl Relay {
    /// Listens at the first address of each route, and forwards to the second. Each direction has the delay.
    pub(crate) async fn start(
        routes: Vec<(SocketAddr, SocketAddr)>,
        delay: Duration,
    ) -> io::Result<Self> {
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
        let listening = runtime.spawn(async move {
            for (front, node) in routes {
                spawn(forward_datagrams(bind(front).await?, node, delay));
                spawn(forward_connections(TcpListener::bind(front).await?, node, delay));
            }
            Ok(())
        });
        let relay = Self(Some(runtime));
        listening.await?.map(|()| relay)
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        // A task of another runtime must not wait for the shutdown.
        if let Some(runtime) = self.0.take() {
            runtime.shutdown_background();
        }
    }
}

/// The node sees each sender at an address of its own, so that responses find their way back.
async fn forward_datagrams(
    front: Arc<UdpSocket>,
    node: SocketAddr,
    delay: Duration,
) -> io::Result<()> {
    let (mut links, mut buffer) = (HashMap::new(), vec![0; READ_BYTES]);
    loop {
        let (length, sender) = front.recv_from(&mut buffer).await?;
        if let Entry::Vacant(new) = links.entry(sender) {
            let back = bind(SocketAddr::new(node.ip(), 0)).await?;
            new.insert(datagram_link(Arc::clone(&back), node, delay));
            let responses = datagram_link(Arc::clone(&front), sender, delay);
            spawn(async move {
                let mut buffer = vec![0; READ_BYTES];
                while let Ok((length, _)) = back.recv_from(&mut buffer).await {
                    send(&responses, &buffer[..length]);
                }
            });
        }
        send(&links[&sender], &buffer[..length]);
    }
}

fn datagram_link(socket: Arc<UdpSocket>, to: SocketAddr, delay: Duration) -> Link {
    let (link, mut queue): (Link, _) = unbounded_channel();
    spawn(async move {
        while let Some((sent, bytes)) = queue.recv().await {
            sleep_until(sent + delay).await;
            // A datagram may be lost.
            let _ = socket.send_to(&bytes, to).await;
        }
    });
    link
}

async fn forward_connections(
    front: TcpListener,
    node: SocketAddr,
    delay: Duration,
) -> io::Result<()> {
    loop {
        let (accepted, _) = front.accept().await?;
        // The node may not listen yet.
        let Ok(dialled) = TcpStream::connect(node).await else { continue };
        accepted.set_nodelay(true)?;
        dialled.set_nodelay(true)?;
        let (accepted, dialled) = (accepted.into_split(), dialled.into_split());
        spawn(forward_stream(accepted.0, dialled.1, delay));
        spawn(forward_stream(dialled.0, accepted.1, delay));
    }
}

async fn forward_stream(mut from: OwnedReadHalf, mut to: OwnedWriteHalf, delay: Duration) {
    let (link, mut queue): (Link, _) = unbounded_channel();
    spawn(async move {
        while let Some((sent, bytes)) = queue.recv().await {
            sleep_until(sent + delay).await;
            to.write_all(&bytes).await?;
        }
        io::Result::Ok(())
    });
    let mut buffer = vec![0; READ_BYTES];
    while let Ok(length @ 1..) = from.read(&mut buffer).await {
        send(&link, &buffer[..length]);
    }
}

fn send(link: &Link, bytes: &[u8]) {
    // The receiver may have closed its connection.
    let _ = link.send((Instant::now(), bytes.to_vec()));
}

async fn bind(address: SocketAddr) -> io::Result<Arc<UdpSocket>> {
    let socket = UdpSocket::bind(address).await?;
    set_socket_recv_buffer_size(&socket, SOCKET_BUFFER_BYTES)?;
    Ok(Arc::new(socket))
}
