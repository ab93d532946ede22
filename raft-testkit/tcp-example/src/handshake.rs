//! The beginning of a connection: each side sends a hello, and admits the other one or not.

use std::io;
use std::net::{TcpStream, ToSocketAddrs};
use std::sync::Arc;
use std::time::Duration;

use raft_core::NodeId;
use raft_core::ports::PeerRefusal;

use crate::frame::{self, Head, Purpose};
use crate::peers::{Connection, Shared};
use crate::queue::Writer;

pub(crate) const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(1);

/// Connects to a peer. The inner error is its refusal.
pub(crate) fn dial(
    shared: &Arc<Shared>,
    node: NodeId,
    purpose: Purpose,
) -> io::Result<Result<(Connection, Writer), PeerRefusal>> {
    let address = shared.peers().set.get(&node).map(|peer| peer.address.clone());
    let address = address.ok_or_else(|| io::Error::other("the node is not in the peer set"))?;
    let stream = Arc::new(connect(address)?);
    set_timeouts(&stream, HANDSHAKE_TIMEOUT)?;
    frame::write(&stream, &Head::Hello(shared.hello(purpose)), &[])?;
    match frame::read(&*stream)? {
        (Head::Hello(hello), _) if hello.node == node => Ok(shared.admit(hello, &stream)),
        (Head::Refused(refusal), _) => Ok(Err(refusal)),
        (other, _) => Err(frame::unexpected(&other)),
    }
}

/// Responds to a node that has dialled.
pub(crate) fn accept(shared: &Arc<Shared>, stream: TcpStream) -> io::Result<(Connection, Writer)> {
    let stream = Arc::new(stream);
    // On some systems it inherits this from its listener.
    stream.set_nonblocking(false)?;
    set_timeouts(&stream, HANDSHAKE_TIMEOUT)?;
    let (head, _) = frame::read(&*stream)?;
    // With TLS, compare `hello.node` with the name in the certificate here.
    let Head::Hello(hello) = head else { return Err(frame::unexpected(&head)) };
    let admitted = shared.admit(hello, &stream);
    let response = match &admitted {
        Ok(_) => Head::Hello(shared.hello(hello.purpose)),
        Err(refusal) => Head::Refused(*refusal),
    };
    frame::write(&stream, &response, &[])?;
    admitted.map_err(|_| io::ErrorKind::ConnectionRefused.into())
}

/// Without timeouts, a connection to a machine that has failed would stay for ever.
pub(crate) fn set_timeouts(stream: &TcpStream, timeout: Duration) -> io::Result<()> {
    stream.set_nodelay(true)?;
    stream.set_read_timeout(Some(timeout))?;
    stream.set_write_timeout(Some(timeout))
}

/// A name may have several addresses, such as one of IPv6 and one of IPv4, and the peer may listen at only one.
fn connect(address: impl ToSocketAddrs) -> io::Result<TcpStream> {
    let mut failure = io::ErrorKind::AddrNotAvailable.into();
    for socket in address.to_socket_addrs()? {
        match TcpStream::connect_timeout(&socket, HANDSHAKE_TIMEOUT) {
            Ok(stream) => return Ok(stream),
            Err(error) => failure = error,
        }
    }
    Err(failure)
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;

    #[test]
    fn every_address_of_a_peer_is_tried() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let listening = listener.local_addr().unwrap();
        // The port of a connection is taken, and accepts nothing.
        let other = TcpStream::connect(listening).unwrap();
        let stream = connect(&[other.local_addr().unwrap(), listening][..]).unwrap();
        assert_eq!(stream.peer_addr().unwrap(), listening);
    }
}
