//! A TCP stream of datagrams.

use std::convert::Infallible;
use std::io::{self, ErrorKind};
use std::mem;
use std::net::{IpAddr, SocketAddr};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

use quinn::Side;
use tokio::net::{TcpSocket, TcpStream};
use tokio::sync::{Notify, mpsc};

use super::arrivals::{Batch, DATAGRAM_BYTES_MAX, LENGTH_BYTES, WholeFrames};
use super::probe;

/// The first bytes of each side. They differ, so that a port that returns what it receives is not taken for a node.
const GREETING_OF_CLIENT: &[u8; GREETING_BYTES] = b"raft-dial/1\n";
const GREETING_OF_SERVER: &[u8; GREETING_BYTES] = b"raft-port/1\n";
const GREETING_BYTES: usize = 12;
/// The most bytes that wait for room in the buffer of the system. Further datagrams are lost, which makes QUIC send
/// less. A heartbeat waits behind these bytes, so they are few.
const UNSENT_BYTES_MAX: usize = 256 * 1024;
/// The same until a handshake is over.
const UNSENT_BYTES_OF_HANDSHAKE_MAX: usize = 32 * 1024;
/// The most bytes that the system keeps without having sent them. By default they are megabytes.
#[cfg(target_os = "linux")]
const UNSENT_BYTES_OF_SYSTEM_MAX: u32 = 128 * 1024;
/// The memory that an empty queue keeps.
const KEPT_BYTES: usize = 4096;
const READ_BYTES_MAX: usize = 64 * 1024;

/// A TCP stream in which each datagram is a frame: its length in two bytes, and its content.
#[derive(Debug)]
pub(super) struct Stream {
    tcp: TcpStream,
    side: Side,
    /// The source of the datagrams, as the endpoint sees it.
    pub(super) remote: SocketAddr,
    local: IpAddr,
    unsent: Mutex<Vec<u8>>,
    has_unsent: Notify,
    closed: Notify,
    reads: AtomicU64,
    established_sends: AtomicU64,
    /// Whether datagrams have also come from `remote` over UDP. The two protocols assign their ports independently, so
    /// that may be another endpoint on the same machine.
    pub(super) shares_address: AtomicBool,
}

impl Stream {
    /// Connects from the address of the UDP socket, which the other side may compare with a certificate.
    pub(super) async fn dial(from: IpAddr, remote: SocketAddr) -> io::Result<Self> {
        let (from, to) = (from.to_canonical(), canonical(remote));
        let socket = if to.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
        if !from.is_unspecified() {
            socket.bind(SocketAddr::new(from, 0))?;
        }
        Self::new(socket.connect(to).await?, Side::Client, remote)
    }

    pub(super) fn new(tcp: TcpStream, side: Side, remote: SocketAddr) -> io::Result<Self> {
        tcp.set_nodelay(true)?;
        // Without it, messages only wait longer on a slow link.
        #[cfg(target_os = "linux")]
        let _ = socket2::SockRef::from(&tcp).set_tcp_notsent_lowat(UNSENT_BYTES_OF_SYSTEM_MAX);
        Ok(Self {
            local: tcp.local_addr()?.ip(),
            tcp,
            side,
            remote,
            unsent: Mutex::default(),
            has_unsent: Notify::new(),
            closed: Notify::new(),
            reads: AtomicU64::new(0),
            established_sends: AtomicU64::new(0),
            shares_address: AtomicBool::new(false),
        })
    }

    /// Exchanges the greetings. The process at the other side runs then: its system accepts connections without it.
    pub(super) async fn greet(&self) -> io::Result<()> {
        match self.side {
            Side::Client => {
                self.write_greeting(GREETING_OF_CLIENT).await?;
                self.read_greeting(GREETING_OF_SERVER).await
            }
            Side::Server => {
                self.read_greeting(GREETING_OF_CLIENT).await?;
                self.write_greeting(GREETING_OF_SERVER).await
            }
        }
    }

    /// Reads and writes until the stream ends, and returns why it did.
    pub(super) async fn run(&self, arrivals: &mpsc::Sender<Batch>) -> io::Error {
        let Err(error) = tokio::select! {
            ended = self.read(arrivals) => ended,
            ended = self.write_unsent() => ended,
        };
        error
    }

    /// Sends datagrams with one write, or drops them. Never waits: a slow stream must not hold up the others.
    pub(super) fn send<'a>(&self, datagrams: impl Iterator<Item = &'a [u8]>) {
        let mut unsent = self.unsent();
        let is_waiting = !unsent.is_empty();
        for datagram in datagrams {
            if probe::is_established(datagram) {
                self.established_sends.fetch_add(1, Ordering::Relaxed);
            }
            let bytes_max = match self.established_sends() {
                0 => UNSENT_BYTES_OF_HANDSHAKE_MAX,
                _ => UNSENT_BYTES_MAX,
            };
            if datagram.len() <= DATAGRAM_BYTES_MAX
                && unsent.len() + LENGTH_BYTES + datagram.len() <= bytes_max
                && let Ok(length) = u16::try_from(datagram.len())
            {
                unsent.extend_from_slice(&length.to_be_bytes());
                unsent.extend_from_slice(datagram);
            }
        }
        if !is_waiting {
            // After an error the bytes remain, and `write_unsent` gets an error, too.
            let _ = self.write(&mut unsent);
            if !unsent.is_empty() {
                self.has_unsent.notify_one();
            }
        }
    }

    /// Sends an empty frame. The side that has accepted the stream responds with one.
    pub(super) fn ping(&self) {
        self.send([&[][..]].into_iter());
    }

    /// A number that rises when something arrives.
    pub(super) fn reads(&self) -> u64 {
        self.reads.load(Ordering::Relaxed)
    }

    /// The datagrams that this endpoint has sent after a handshake.
    pub(super) fn established_sends(&self) -> u64 {
        self.established_sends.load(Ordering::Relaxed)
    }

    /// Makes [`Stream::closed`] return.
    pub(super) fn close(&self) {
        self.closed.notify_one();
    }

    pub(super) async fn closed(&self) {
        self.closed.notified().await;
    }

    async fn write_greeting(&self, greeting: &[u8]) -> io::Result<()> {
        self.unsent().extend_from_slice(greeting);
        self.flush().await
    }

    async fn read_greeting(&self, mut expected: &[u8]) -> io::Result<()> {
        let mut bytes = [0; GREETING_BYTES];
        while !expected.is_empty() {
            self.tcp.readable().await?;
            let read = bytes_read(self.tcp.try_read(&mut bytes[..expected.len()]))?;
            expected = expected.strip_prefix(&bytes[..read]).ok_or(ErrorKind::InvalidData)?;
        }
        Ok(())
    }

    async fn read(&self, arrivals: &mpsc::Sender<Batch>) -> io::Result<Infallible> {
        // Between reads it holds a part of one frame, and no spare memory: most streams of clients are idle.
        let mut bytes = Vec::new();
        loop {
            self.tcp.readable().await?;
            let place = arrivals.reserve().await.map_err(|_| ErrorKind::BrokenPipe)?;
            bytes.reserve_exact(READ_BYTES_MAX);
            if bytes_read(self.tcp.try_read_buf(&mut bytes))? > 0 {
                self.reads.fetch_add(1, Ordering::Relaxed);
            }
            let whole = WholeFrames::of(&bytes)?;
            if whole.has_ping && self.side == Side::Server {
                self.ping();
            }
            let rest = bytes[whole.bytes..].to_vec();
            let mut frames = mem::replace(&mut bytes, rest);
            if whole.bytes > 0 {
                frames.truncate(whole.bytes);
                place.send(Batch { frames: frames.into(), remote: self.remote, local: self.local });
            }
        }
    }

    async fn write_unsent(&self) -> io::Result<Infallible> {
        loop {
            self.has_unsent.notified().await;
            self.flush().await?;
        }
    }

    async fn flush(&self) -> io::Result<()> {
        while !self.unsent().is_empty() {
            self.tcp.writable().await?;
            self.write(&mut self.unsent())?;
        }
        Ok(())
    }

    /// Writes what the system takes now.
    fn write(&self, unsent: &mut Vec<u8>) -> io::Result<()> {
        match self.tcp.try_write(unsent) {
            Ok(written) => drop(unsent.drain(..written)),
            Err(error) if error.kind() == ErrorKind::WouldBlock => {}
            Err(error) => return Err(error),
        }
        if unsent.is_empty() && unsent.capacity() > KEPT_BYTES {
            *unsent = Vec::with_capacity(KEPT_BYTES);
        }
        Ok(())
    }

    fn unsent(&self) -> MutexGuard<'_, Vec<u8>> {
        // No code panics while it holds the lock.
        self.unsent.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// An IPv4 address has another form on a socket that is bound to an IPv6 address.
pub(super) fn canonical(mut address: SocketAddr) -> SocketAddr {
    address.set_ip(address.ip().to_canonical());
    address
}

/// Makes the end of the stream an error, and a read that would wait one of no bytes.
fn bytes_read(result: io::Result<usize>) -> io::Result<usize> {
    match result {
        Ok(0) => Err(ErrorKind::UnexpectedEof.into()),
        Err(error) if error.kind() == ErrorKind::WouldBlock => Ok(0),
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn queue_for_a_side_that_does_not_read_is_bounded_and_keeps_whole_frames() {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        let address = listener.local_addr().unwrap();
        let sender = Stream::dial(address.ip(), address).await.unwrap();
        for (first, bytes_max) in [(0xc0, UNSENT_BYTES_OF_HANDSHAKE_MAX), (1, UNSENT_BYTES_MAX)] {
            // More than the buffers of the system hold.
            (0..20_000).for_each(|_| sender.send([&[first; 1000][..]].into_iter()));
            assert!((bytes_max - 1002..=bytes_max).contains(&sender.unsent().len()));
        }
        let (tcp, from) = listener.accept().await.unwrap();
        let receiver = Stream::new(tcp, Side::Server, from).unwrap();
        let (arrivals, mut batches) = mpsc::channel::<Batch>(1);
        let all = async {
            let mut established = 0;
            while established < (UNSENT_BYTES_MAX - UNSENT_BYTES_OF_HANDSHAKE_MAX) / 1002 {
                for frame in batches.recv().await.unwrap().frames.chunks(1002) {
                    assert!(frame[..2] == [3, 232] && frame[2..] == [frame[2]; 1000]);
                    established += usize::from(frame[2] == 1);
                }
            }
        };
        tokio::select! {
            error = sender.run(&arrivals) => panic!("{error}"),
            error = receiver.run(&arrivals) => panic!("{error}"),
            all = tokio::time::timeout(std::time::Duration::from_secs(60), all) => all.unwrap(),
        }
    }
}
