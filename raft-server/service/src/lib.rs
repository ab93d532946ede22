//! What a node of the key-value server does for its clients: one [`service`] behind two ports.
//!
//! | module | content |
//! | --- | --- |
//! | [`service`] | keys, watches, leases, locks, users and members, whatever port a call arrives at |
//! | [`native_port`] | the native protocol, over QUIC |
//! | [`etcd_port`] | etcd's API, over gRPC and JSON |
//! | [`timing`] | where the time of slow and traced requests goes |
//!
//! `raft-server-daemon` starts all of it from a configuration. A program that has a node and its store already opens
//! the ports itself:
//!
//! ```
//! use std::net::TcpListener;
//!
//! use raft_server_node::{BoxError, NodeHandle};
//! use raft_server_service::etcd_port::{EtcdApi, EtcdApiConfig};
//! use raft_server_service::native_port::{ClientApi, ClientApiConfig};
//! use raft_server_store::KvReader;
//!
//! fn serve(
//!     config: ClientApiConfig,
//!     node: NodeHandle,
//!     reader: KvReader,
//! ) -> Result<(ClientApi, EtcdApi), BoxError> {
//!     let native = ClientApi::start(config.clone(), node, reader)?;
//!     let socket = TcpListener::bind("127.0.0.1:2379")?;
//!     let etcd = EtcdApi::start(socket, EtcdApiConfig::new(config), native.services())?;
//!     Ok((native, etcd))
//! }
//! ```

pub mod etcd_port;
pub mod native_port;
pub mod service;

pub use raft_server_port::timing;
