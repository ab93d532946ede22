//! The client port of a node: serves the [client protocol](raft_server_protocol::wire).
//!
//! [`ClientApi`] opens the port. One task per connection reads requests, has them served
//! concurrently and writes the responses.

mod accept;
mod admission;
mod advice;
mod buffers;
mod calls;
mod client;
mod commands;
mod config;
mod connection;
mod context;
mod disk_reads;
mod error;
mod explain;
mod in_flight;
mod incoming;
mod interrupted;
mod listener;
mod members;
mod monitor;
mod pings;
mod reads;
mod refusals;
mod response_size;
mod service;
mod settings;
mod status;
mod streams;
mod timing;

pub use config::{
    CONNECTION_RESPONSE_BYTES_MAX_DEFAULT, CONNECTIONS_MAX_DEFAULT, ClientApiConfig,
    IDENTITY_REQUEST_BYTES_MAX_DEFAULT, IDENTITY_RESPONSE_BYTES_MAX_DEFAULT, MemberAddresses,
};
pub use error::ClientApiError;
pub(crate) use explain::explain;
pub use listener::ClientApi;
pub(crate) use members::Members;
pub use monitor::{ClientApiMonitor, ClientApiStatus};
pub(crate) use status::status;

pub use crate::service::console::Console;
