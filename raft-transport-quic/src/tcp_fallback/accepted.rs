//! Accepts streams, and limits them.
//!
//! Anybody may open a stream: certificates are checked inside of it. A stream is *new* until the endpoint has sent a
//! packet of an established connection on it. New streams are few and end soon, and they make room for later ones.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, RwLock, RwLockWriteGuard, Weak};
use std::task::Poll;
use std::time::Duration;

use quinn::Side;
use rustix::process::{Resource, getrlimit};
use socket2::{Domain, Socket, Type};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::sleep;

use super::local::Local;
use super::route::UNUSED_TIME_MAX;
use super::stream::Stream;
use crate::admission::Source;
use crate::log_limit::LogLimit;

const STREAMS_MAX: u64 = 16_384;
/// The streams of one port take at most this part of the files that the process may open.
const OPEN_FILES_DIVISOR: u64 = 4;
const NEW_STREAMS_MAX: usize = 1024;
const NEW_TIME_MAX: Duration = Duration::from_secs(10);
/// The pause after each connection at a limit. It leaves the new streams time for their handshakes.
const PAUSE_AT_LIMIT: Duration = Duration::from_millis(1);
/// The pause after an error, such as that of too many open files.
const PAUSE_AFTER_ERROR: Duration = Duration::from_millis(100);
/// The connections that the system keeps until they are accepted.
const BACKLOG: i32 = 1024;

/// Binds the TCP port. One of IPv6 also serves IPv4, like the UDP socket.
pub(crate) fn listen(address: SocketAddr) -> io::Result<std::net::TcpListener> {
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, None)?;
    if address.is_ipv6() {
        let _ = socket.set_only_v6(false);
    }
    // The connections of an earlier process keep the port for a minute.
    socket.set_reuse_address(true)?;
    socket.set_nonblocking(true)?;
    socket.bind(&address.into())?;
    socket.listen(BACKLOG)?;
    Ok(socket.into())
}

/// The streams that others have opened, by their sources.
#[derive(Debug)]
pub(super) struct Accepted {
    listener: Mutex<Option<TcpListener>>,
    streams: RwLock<HashMap<SocketAddr, Arc<Stream>>>,
    streams_max: usize,
    /// Set at a port for peers, which logs connections of other protocols.
    pub(super) stranger_log: OnceLock<LogLimit>,
}

impl Accepted {
    pub(super) fn new(listener: Option<TcpListener>) -> Self {
        let open_files = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
        let streams_max = (open_files / OPEN_FILES_DIVISOR).min(STREAMS_MAX);
        Self {
            listener: Mutex::new(listener),
            streams: RwLock::default(),
            streams_max: usize::try_from(streams_max).unwrap_or(usize::MAX),
            stranger_log: OnceLock::new(),
        }
    }

    pub(super) fn stream(&self, remote: SocketAddr) -> Option<Arc<Stream>> {
        self.streams.read().unwrap_or_else(PoisonError::into_inner).get(&remote).cloned()
    }

    /// Frees the port.
    pub(super) fn close(&self) {
        *self.listener() = None;
        self.streams().clear();
    }

    pub(super) async fn run(self: Arc<Self>, local: Arc<Local>) {
        // The oldest first.
        let mut new = Vec::<Weak<Stream>>::new();
        loop {
            let Ok((tcp, remote)) = self.accept().await else {
                sleep(PAUSE_AFTER_ERROR).await;
                continue;
            };
            let Ok(stream) = Stream::new(tcp, Side::Server, remote).map(Arc::new) else { continue };
            new.retain(|it| it.upgrade().is_some_and(|it| it.established_sends() == 0));
            new.push(Arc::downgrade(&stream));
            if let Some(replaced) = self.streams().insert(remote, Arc::clone(&stream)) {
                replaced.close();
            }
            local.spawn(Arc::clone(&self).serve(stream, Arc::clone(&local)));
            if new.len() > NEW_STREAMS_MAX || self.streams().len() > self.streams_max {
                self.close_one(&mut new);
                sleep(PAUSE_AT_LIMIT).await;
            }
        }
    }

    async fn accept(&self) -> io::Result<(TcpStream, SocketAddr)> {
        poll_fn(|context| match &*self.listener() {
            Some(listener) => listener.poll_accept(context),
            None => Poll::Pending,
        })
        .await
    }

    /// Closes the oldest new stream of the source that has the most.
    fn close_one(&self, new: &mut Vec<Weak<Stream>>) {
        let streams: Vec<_> = new.drain(..).filter_map(|it| it.upgrade()).collect();
        let mut counts = HashMap::<Source, usize>::new();
        for stream in &streams {
            *counts.entry(stream.remote.ip().into()).or_default() += 1;
        }
        let count = |stream: &Stream| counts.get(&stream.remote.ip().into()).copied();
        let Some(closed) = streams.iter().min_by_key(|it| Reverse(count(it))) else { return };
        tracing::debug!(address = %closed.remote, "too many TCP connections are open; closing a new one");
        closed.close();
        self.remove(closed);
        new.extend(streams.iter().filter(|it| !Arc::ptr_eq(it, closed)).map(Arc::downgrade));
    }

    async fn serve(self: Arc<Self>, stream: Arc<Stream>, local: Arc<Local>) {
        let carry = async {
            match stream.greet().await {
                Ok(()) => stream.run(&local.arrivals).await,
                Err(error) => {
                    if error.kind() == io::ErrorKind::InvalidData {
                        self.log_stranger(stream.remote);
                    }
                    error
                }
            }
        };
        tokio::select! {
            error = carry => tracing::debug!(address = %stream.remote, %error, "a TCP connection has ended"),
            () = until_unused(&stream) => {}
            () = stream.closed() => {}
        }
        self.remove(&stream);
    }

    fn log_stranger(&self, address: SocketAddr) {
        if let Some(suppressed) = self.stranger_log.get().and_then(LogLimit::allow) {
            tracing::warn!(
                %address, suppressed,
                "rejected connection on peer endpoint: {address} speaks another protocol, such as HTTP; this port \
                 serves only the nodes of its cluster"
            );
        }
    }

    fn remove(&self, stream: &Arc<Stream>) {
        let mut streams = self.streams();
        if streams.get(&stream.remote).is_some_and(|known| Arc::ptr_eq(known, stream)) {
            streams.remove(&stream.remote);
        }
    }

    fn listener(&self) -> MutexGuard<'_, Option<TcpListener>> {
        self.listener.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn streams(&self) -> RwLockWriteGuard<'_, HashMap<SocketAddr, Arc<Stream>>> {
        // No change of the map can panic before it is complete.
        self.streams.write().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Returns when no established connection uses the stream. What the other side sends does not count.
async fn until_unused(stream: &Stream) {
    let mut sends = 0;
    sleep(NEW_TIME_MAX).await;
    while stream.established_sends() != sends {
        sends = stream.established_sends();
        sleep(UNUSED_TIME_MAX).await;
    }
}

#[cfg(test)]
mod tests {
    use std::net::{Ipv4Addr, UdpSocket};

    use quinn::{Runtime, TokioRuntime};
    use tokio::runtime::Handle;
    use tokio::time::{Instant, timeout};

    use super::*;
    use crate::tcp_fallback::arrivals::Arrivals;

    const ANY_PORT: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(Ipv4Addr::LOCALHOST), 0);

    /// Returns the two sides of a new stream from `127.0.0.host`.
    async fn open(accepted: &Accepted, host: u8) -> (Stream, Weak<Stream>) {
        let address = accepted.listener().as_ref().unwrap().local_addr().unwrap();
        let known: Vec<_> = accepted.streams().keys().copied().collect();
        let stream = Stream::dial([127, 0, 0, host].into(), address).await.unwrap();
        stream.greet().await.unwrap();
        let streams = accepted.streams();
        let (source, other) = streams.iter().find(|(source, _)| !known.contains(source)).unwrap();
        assert_eq!(source.ip(), Ipv4Addr::new(127, 0, 0, host));
        (stream, Arc::downgrade(other))
    }

    #[tokio::test]
    async fn at_the_limit_the_oldest_new_stream_of_the_largest_source_is_closed() {
        let listener = TcpListener::from_std(listen(ANY_PORT).unwrap()).unwrap();
        let accepted = Arc::new(Accepted { streams_max: 4, ..Accepted::new(Some(listener)) });
        let udp = TokioRuntime.wrap_udp_socket(UdpSocket::bind(ANY_PORT).unwrap()).unwrap();
        let (sender, _arrivals) = Arrivals::new();
        let local = Arc::new(Local::new((udp, ANY_PORT.ip()), sender, Handle::current()));
        local.spawn(Arc::clone(&accepted).run(Arc::clone(&local)));

        let mut streams = Vec::new();
        for host in [3, 2, 3, 3] {
            streams.push(open(&accepted, host).await);
        }
        streams[0].1.upgrade().unwrap().send([&[1][..]].into_iter());
        streams.push(open(&accepted, 4).await);
        timeout(NEW_TIME_MAX / 2, streams[2].0.run(&local.arrivals)).await.unwrap();
        let are_open: Vec<_> = streams.iter().map(|(_, other)| other.strong_count() > 0).collect();
        assert_eq!(are_open, [true, true, false, true, true]);
    }

    #[tokio::test]
    async fn stream_lasts_only_while_an_established_connection_uses_it() {
        let listener = TcpListener::bind(ANY_PORT).await.unwrap();
        let stream = Stream::dial(ANY_PORT.ip(), listener.local_addr().unwrap()).await.unwrap();
        tokio::time::pause();
        for (first, time) in [(0xc0, NEW_TIME_MAX), (1, NEW_TIME_MAX + UNUSED_TIME_MAX)] {
            let began = Instant::now();
            stream.send([&[first][..]].into_iter());
            until_unused(&stream).await;
            assert_eq!(began.elapsed().as_secs(), time.as_secs());
        }
    }
}
