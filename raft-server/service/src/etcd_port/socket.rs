//! The sockets of the port: TCP ports and Unix sockets.

use std::fmt;
use std::fs;
use std::io::{self, ErrorKind};
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener};
use std::os::fd::AsFd;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};

use rustix::net::RecvFlags;
use tokio::io::Interest;

/// Connections that the system keeps until they are accepted.
const BACKLOG: i32 = 4096;
/// The first byte of a TLS handshake. No request of HTTP begins with it.
const HANDSHAKE_RECORD: u8 = 0x16;

/// A bound socket for [`EtcdApi::start_at`](super::EtcdApi::start_at).
#[derive(Debug)]
pub struct Socket {
    bound: Bound,
    has_tls: bool,
    accepts_both: bool,
}

#[derive(Debug)]
enum Bound {
    Tcp(TcpListener, SocketAddr),
    Unix(UnixListener, SocketFile),
}

/// The file of a Unix socket. It is removed when this is dropped, unless another one has taken its place.
#[derive(Debug)]
pub(super) struct SocketFile {
    path: PathBuf,
    inode: u64,
}

/// A socket in the runtime of the port.
pub(super) enum Accepting {
    Tcp(tokio::net::TcpListener),
    Unix { socket: tokio::net::UnixListener, _file: SocketFile },
}

/// An accepted connection.
pub(super) enum Stream {
    Tcp(tokio::net::TcpStream),
    Unix(tokio::net::UnixStream),
}

/// Where a connection comes from.
#[derive(Clone, Copy)]
pub(super) enum Source {
    Tcp(SocketAddr),
    Unix,
}

impl Socket {
    /// A TCP port.
    ///
    /// # Errors
    /// When the system refuses the socket.
    pub fn tcp(socket: TcpListener, has_tls: bool) -> io::Result<Self> {
        let address = socket.local_addr()?;
        socket.set_nonblocking(true)?;
        rustix::net::listen(&socket, BACKLOG)?;
        Ok(Self { bound: Bound::Tcp(socket, address), has_tls, accepts_both: false })
    }

    /// Creates a Unix socket, in place of one at which no process listens. Its clients count as those at a loopback
    /// address. The file is removed when the socket is closed.
    ///
    /// # Errors
    /// When the file cannot be created, is no socket, or is in use.
    pub fn unix(path: &Path, has_tls: bool) -> io::Result<Self> {
        if let Ok(found) = fs::symlink_metadata(path) {
            if !found.file_type().is_socket() {
                return Err(io::Error::new(
                    ErrorKind::AlreadyExists,
                    "the file exists, and is no socket",
                ));
            }
            if UnixStream::connect(path).is_err_and(|it| it.kind() == ErrorKind::ConnectionRefused)
            {
                fs::remove_file(path)?;
            }
        }
        let socket = UnixListener::bind(path)?;
        let file = SocketFile { path: path.to_owned(), inode: fs::symlink_metadata(path)?.ino() };
        socket.set_nonblocking(true)?;
        Ok(Self { bound: Bound::Unix(socket, file), has_tls, accepts_both: false })
    }

    /// The same socket, which serves clients with TLS and clients without it. A client without TLS needs no
    /// certificate, whatever the security of the port is.
    #[must_use]
    pub fn with_and_without_tls(self) -> Self {
        Self { bound: self.bound, has_tls: true, accepts_both: true }
    }

    pub(super) const fn accepts_both(&self) -> bool {
        self.accepts_both
    }

    pub(super) const fn has_tls(&self) -> bool {
        self.has_tls
    }

    pub(super) const fn tcp_address(&self) -> Option<SocketAddr> {
        match &self.bound {
            Bound::Tcp(_, address) => Some(*address),
            Bound::Unix(..) => None,
        }
    }

    /// Passes it to the current runtime.
    pub(super) fn register(self) -> io::Result<Accepting> {
        Ok(match self.bound {
            Bound::Tcp(socket, _) => Accepting::Tcp(socket.try_into()?),
            Bound::Unix(socket, file) => {
                Accepting::Unix { socket: socket.try_into()?, _file: file }
            }
        })
    }
}

impl Accepting {
    pub(super) async fn accept(&self) -> io::Result<(Stream, Source)> {
        Ok(match self {
            Self::Tcp(socket) => {
                let (stream, from) = socket.accept().await?;
                (
                    Stream::Tcp(stream),
                    Source::Tcp(SocketAddr::new(from.ip().to_canonical(), from.port())),
                )
            }
            Self::Unix { socket, .. } => (Stream::Unix(socket.accept().await?.0), Source::Unix),
        })
    }
}

impl Stream {
    /// Waits for the first byte, and leaves it unread.
    pub(super) async fn begins_with_tls(&self) -> io::Result<bool> {
        let first = match self {
            Self::Tcp(it) => it.async_io(Interest::READABLE, || peek(it)).await?,
            Self::Unix(it) => it.async_io(Interest::READABLE, || peek(it)).await?,
        };
        Ok(first == HANDSHAKE_RECORD)
    }
}

/// The next byte; zero if the connection has ended.
fn peek(socket: impl AsFd) -> io::Result<u8> {
    let mut first = [0_u8];
    rustix::net::recv(socket, &mut first[..], RecvFlags::PEEK)?;
    Ok(first[0])
}

impl Source {
    pub(super) const fn ip(self) -> IpAddr {
        match self {
            Self::Tcp(address) => address.ip(),
            Self::Unix => IpAddr::V4(Ipv4Addr::LOCALHOST),
        }
    }
}

impl Drop for SocketFile {
    fn drop(&mut self) {
        if fs::symlink_metadata(&self.path).is_ok_and(|found| found.ino() == self.inode) {
            // The next start removes one that stays.
            let _ = fs::remove_file(&self.path);
        }
    }
}

/// Its address or its path.
impl fmt::Display for Socket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.bound {
            Bound::Tcp(_, address) => write!(f, "{address}"),
            Bound::Unix(_, file) => write!(f, "{}", file.path.display()),
        }
    }
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Tcp(address) => write!(f, "{address}"),
            Self::Unix => f.write_str("unix"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_socket_without_a_listener_is_replaced() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("socket");
        drop(UnixListener::bind(&path).unwrap());
        let socket = Socket::unix(&path, false).unwrap();
        assert_eq!(Socket::unix(&path, false).unwrap_err().kind(), ErrorKind::AddrInUse);
        drop(socket);
        assert!(!path.exists());
        fs::write(&path, "data").unwrap();
        assert_eq!(Socket::unix(&path, false).unwrap_err().kind(), ErrorKind::AlreadyExists);
        assert_eq!(fs::read(&path).unwrap(), b"data");
    }
}
