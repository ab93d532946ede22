//! Carries the datagrams of QUIC in a TCP stream where UDP does not get through.
//!
//! All of it is below quinn, in a socket that wraps the UDP socket. So admission, TLS and streams are the same on both
//! paths, and a connection changes its path without being closed.
//!
//! The side that has dialled a connection chooses the path (`route`). To that side the remote address never changes.
//! The other side sees the true source of the TCP stream, and follows as it follows any client of QUIC that has a new
//! address (RFC 9000 §9). Nobody states an address, so nobody can claim that of another.

mod accepted;
mod arrivals;
mod local;
mod port_check;
mod probe;
mod route;
mod routes;
mod socket;
mod stream;

pub(crate) use accepted::listen;
pub use port_check::{PortCheck, TcpFinding, UdpFinding};
pub use routes::Routes;
pub(crate) use socket::{FallbackSocket, Role};
