//! A [`Transport`](raft_core::ports::Transport) over QUIC with mutual TLS.
//!
//! [`QuicTransport::start`] binds one UDP socket for all peers. Each pair of nodes uses one
//! connection. A node accepts connections of its peers and of nodes with a later configuration only,
//! and both sides check the identity in the other side's certificate ([`tls`]) before they read any
//! message. Certificates without such an identity, and nodes without certificates, need other [`tls::PeerRules`].
//!
//! Messages are sent on two streams, one for elections and urgent messages and one for appends, each
//! with a bounded queue. A message that does not fit into its queue is dropped; [`send`] never blocks.
//!
//! The data of a snapshot has a stream of its own, with a lower priority and a bounded number of
//! chunks on both sides ([`send_snapshot`]). The host reads and writes it on threads that may
//! block.
//!
//! Handshakes are limited in number, in total and for each source address, and run on a thread of
//! their own ([`HandshakeRuntime`]), so that they do not delay established connections.
//!
//! With [`TcpFallback::On`] the same connections use TCP at the same port number where UDP does not get through, and
//! return to UDP by themselves.
//!
//! In a simulation all of this runs on one thread, in virtual time and over a simulated network
//! ([`UdpNetwork::simulated`]).
//!
//! The bytes on the wire are described in `docs/internals/peer-protocol.md`.
//!
//! # Example
//!
//! Node 1 starts its transport and connects to node 2.
//!
//! ```no_run
//! use std::sync::Arc;
//!
//! use raft_core::ports::{Inbox, PeerAddress, Transport};
//! use raft_core::{ClusterId, Message, NodeId};
//! use raft_transport_quic::tls::{TlsFiles, TlsIdentity};
//! use raft_transport_quic::{QuicConfig, QuicTransport};
//!
//! /// Receives messages on the threads of the transport; must not block.
//! struct Printer;
//!
//! impl Inbox for Printer {
//!     raft_core::without! {
//!         deliver_from_host bootstrap_fingerprint introduction deliver_introduction
//!     }
//!
//!     fn deliver(&self, message: Message) {
//!         println!("node {} sent {:?}", message.from, message.body());
//!     }
//!
//!     fn peer_unreachable(&self, peer: NodeId) {
//!         println!("node {peer} is unreachable");
//!     }
//! }
//!
//! #[tokio::main]
//! async fn main() -> Result<(), Box<dyn std::error::Error>> {
//!     let tls = TlsIdentity::load(&TlsFiles {
//!         ca: "ca.pem".into(),
//!         certificate: "node-1.pem".into(),
//!         key: "node-1.key".into(),
//!     })?;
//!     let config = QuicConfig::new(ClusterId(0xc1), NodeId(1), "0.0.0.0:7001".parse()?, tls);
//!     let transport = QuicTransport::start(config, Arc::new(Printer))?;
//!     transport.set_peers(&[PeerAddress::new(NodeId(2), "node-2.example:7001")], None);
//!     // `transport.send(message)` never blocks. `transport.status()` shows each peer.
//!     transport.shutdown().await;
//!     Ok(())
//! }
//! ```
//!
//! [`send`]: raft_core::ports::Transport::send
//! [`send_snapshot`]: raft_core::ports::Transport::send_snapshot

mod accept;
mod admission;
mod backoff;
mod bound_socket;
mod claims;
mod close;
mod cluster_members;
mod config;
mod congestion;
mod connection_context;
mod datagram_size;
mod delay_limit;
mod dial;
mod error;
mod establish;
mod frame;
#[cfg(any(test, fuzzing))]
pub mod fuzz_targets;
mod handshake;
mod hello;
mod hello_exchange;
mod host_messages;
mod introduction;
mod log_limit;
mod machine_socket;
mod members_question;
mod metrics;
mod names;
mod outgoing;
mod peer;
mod peer_connection;
mod peer_end;
mod port_watch;
mod processes;
mod reads;
mod refusal_log;
mod renewed_peer;
mod send_queue;
mod shared;
mod snapshot_frames;
mod snapshot_receiver;
mod snapshot_sender;
mod source_check;
mod stream_kind;
mod stream_reader;
mod stream_tasks;
mod stream_writer;
mod tcp_fallback;
pub mod tls;
mod transfers;
mod transport;
mod tuning;
mod udp_network;
mod version;
mod violation;
mod write_buffer;

pub use close::{CloseCode, is_withdrawn};
pub use cluster_members::{ClusterMember, ClusterMembers};
pub use config::{FRAME_BYTES_MAX_DEFAULT, QuicConfig};
pub use datagram_size::{endpoint_config, mtu_discovery};
pub use error::TransportError;
pub use frame::{FRAME_HEADER_BYTES, FrameReader, FrameTooLarge, write_frame};
pub use handshake::{Handshake, HandshakeRuntime};
pub use log_limit::LogLimit;
pub use members_question::{MembersError, MembersQuestion};
pub use metrics::{AcceptCounts, PeerCounts, PeerStatus};
pub use names::Names;
pub use port_watch::PortWatch;
pub use tcp_fallback::{PortCheck, Routes, TcpFinding, UdpFinding};
pub use transport::QuicTransport;
pub use udp_network::{NameLookup, SimulatedUdp, TcpFallback, UdpNetwork};
pub use version::{NoCommonVersion, VersionRange};

#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct ReadmeDoctests;
