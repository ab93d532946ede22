//! An example of a [`Transport`](raft_core::ports::Transport): plain TCP, with threads.
//! `docs/embedding/transport.md` explains it.
//!
//! It neither authenticates nor encrypts: whoever reaches its port can pass for any node.

#[cfg(doctest)]
#[doc = include_str!("../../../docs/embedding/transport.md")]
struct ManualDoctests;

mod frame;
mod handshake;
mod messages;
mod peers;
mod queue;
mod snapshots;
mod transport;

pub use transport::TcpTransport;
