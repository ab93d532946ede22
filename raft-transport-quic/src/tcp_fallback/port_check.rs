//! Finds out what gets through to a port of a node.

use std::io::{self, ErrorKind};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use quinn::udp::UdpSocketState;
use tokio::net::UdpSocket;
use tokio::time::{Instant, timeout_at};

use super::probe;
use super::stream::{Stream, canonical};

/// The pairs of probes that are sent, and the wait after each.
const ROUNDS: u32 = 8;
const ROUND_TIME: Duration = Duration::from_millis(250);

/// What gets through to the peer port or the client port of a node, and back. No certificate is needed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct PortCheck {
    /// The result for UDP.
    pub udp: UdpFinding,
    /// The result for TCP.
    pub tcp: TcpFinding,
}

/// What became of the probes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum UdpFinding {
    /// Datagrams of 1,200 bytes get through, as QUIC requires.
    Passes,
    /// Only smaller ones do.
    SmallMtu,
    /// The other machine or a firewall reports that no process receives at the port.
    Refused,
    /// There is no response.
    Silent,
}

/// What became of a connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum TcpFinding {
    /// A node responds.
    Passes,
    /// The connection is accepted, but no node responds on it: the port is another program's, or the node does not run
    /// at present.
    NoNode,
    /// The connection is refused.
    Refused,
    /// There is no response, or no route.
    Silent,
}

impl PortCheck {
    /// Tries both protocols, for two seconds at most.
    ///
    /// # Errors
    /// When the system refuses a socket.
    pub async fn of(remote: SocketAddr) -> io::Result<Self> {
        let remote = canonical(remote);
        let any: IpAddr = if remote.is_ipv4() {
            Ipv4Addr::UNSPECIFIED.into()
        } else {
            Ipv6Addr::UNSPECIFIED.into()
        };
        let (udp, tcp) = tokio::join!(try_udp(any, remote), try_tcp(any, remote));
        Ok(Self { udp: udp?, tcp })
    }
}

async fn try_udp(from: IpAddr, remote: SocketAddr) -> io::Result<UdpFinding> {
    let socket = UdpSocket::bind((from, 0)).await?;
    // It sets the options of an endpoint, which forbid fragments.
    UdpSocketState::new((&socket).into())?;
    let mut finding = UdpFinding::Silent;
    if socket.connect(remote).await.is_err() {
        return Ok(finding);
    }
    let (small, full) = (fastrand::u64(..), fastrand::u64(..));
    let probes = [&probe::new(full)[..], &probe::new(small)[..probe::SMALL_BYTES]];
    let note_error = |finding: &mut UdpFinding, error: io::Error| {
        if error.kind() == ErrorKind::ConnectionRefused && *finding == UdpFinding::Silent {
            *finding = UdpFinding::Refused;
        }
    };
    for _ in 0..ROUNDS {
        for probe in probes {
            if let Err(error) = socket.send(probe).await {
                note_error(&mut finding, error);
            }
        }
        let (deadline, mut response) = (Instant::now() + ROUND_TIME, [0; probe::FULL_BYTES]);
        while let Ok(received) = timeout_at(deadline, socket.recv(&mut response)).await {
            match received.map(|bytes| probe::responds_to(&response[..bytes])) {
                Ok(Some(token)) if token == full => return Ok(UdpFinding::Passes),
                Ok(Some(token)) if token == small => finding = UdpFinding::SmallMtu,
                Ok(_) => {}
                Err(error) => note_error(&mut finding, error),
            }
        }
    }
    Ok(finding)
}

async fn try_tcp(from: IpAddr, remote: SocketAddr) -> TcpFinding {
    let deadline = Instant::now() + ROUNDS * ROUND_TIME;
    match timeout_at(deadline, Stream::dial(from, remote)).await {
        Ok(Ok(stream)) => match timeout_at(deadline, stream.greet()).await {
            Ok(Ok(())) => TcpFinding::Passes,
            Ok(Err(_)) | Err(_) => TcpFinding::NoNode,
        },
        Ok(Err(error)) if error.kind() == ErrorKind::ConnectionRefused => TcpFinding::Refused,
        Ok(Err(_)) | Err(_) => TcpFinding::Silent,
    }
}
