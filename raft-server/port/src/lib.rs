//! The client port of a node, for any state machine: the [client protocol](raft_server_protocol::wire) over QUIC with mutual TLS.
//!
//! One task per connection reads requests, has them served concurrently and writes the responses. An [`Application`] serves
//! what depends on the state machine. The key-value server is one, and [`Port::typed`] has one for every typed machine.

mod accept;
pub mod admin;
mod admission;
mod advice;
pub mod budgets;
mod buffers;
mod calls;
mod config;
mod connection;
mod console;
mod context;
mod error;
mod host;
mod in_flight;
mod incoming;
mod listener;
mod monitor;
pub mod options;
mod pings;
pub mod probes;
mod replies;
mod rights;
mod status_only;
mod streams;
mod subject;
pub mod timing;
mod typed;

pub use admission::{Admission, NotAMember};
pub use calls::CallHandler;
pub use config::{
    CONNECTION_RESPONSE_BYTES_MAX_DEFAULT, CONNECTIONS_MAX_DEFAULT,
    IDENTITY_REQUEST_BYTES_MAX_DEFAULT, IDENTITY_RESPONSE_BYTES_MAX_DEFAULT, MemberAddresses,
    PortConfig,
};
pub use connection::{Accepted, Application};
pub use console::Console;
pub use error::{ClientApiError, ConnectionError};
pub use in_flight::{ChargedResponse, Requests, Served};
pub use listener::Port;
pub use monitor::{ClientApiMonitor, ClientApiStatus};
pub use replies::Replies;
pub use subject::ServedHost;
pub use typed::{Action, Authorize};
