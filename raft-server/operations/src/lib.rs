//! A whole node around any state machine: its configuration, its data directory, its start, and its HTTP port.
//!
//! [`Service`] runs a typed state machine with all of it. The key-value server is built from the same modules.

pub mod certificates;
pub mod config;
pub mod data;
mod host;
pub mod http;
pub mod overview;
pub mod process;
pub mod server;
mod service;
pub mod telemetry;
pub mod terminal;

pub use host::{HostPorts, OpenHostPorts};
pub use server::tasks::ShutdownSignal;
pub use service::{Service, Serving};
