//! The client port of a node: serves the [client protocol](raft_server_protocol::wire).
//!
//! [`ClientApi`] opens the port. Connections and administration are those of [`raft_server_port`].

mod admission;
mod calls;
mod client;
mod commands;
mod config;
mod connection;
mod disk_reads;
mod in_flight;
mod interrupted;
mod listener;
mod reads;
mod response_size;
mod service;
mod status;
mod timing;

pub use config::ClientApiConfig;
pub use listener::ClientApi;
pub use raft_server_port::{
    CONNECTION_RESPONSE_BYTES_MAX_DEFAULT, CONNECTIONS_MAX_DEFAULT, ClientApiError,
    ClientApiMonitor, ClientApiStatus, Console, IDENTITY_REQUEST_BYTES_MAX_DEFAULT,
    IDENTITY_RESPONSE_BYTES_MAX_DEFAULT, MemberAddresses,
};
pub(crate) use status::status;
