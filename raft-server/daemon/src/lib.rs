//! A whole node of the key-value server: its configuration, its data directory, its start, and its HTTP port.

#[doc(hidden)]
pub mod certificates;
pub mod config;
#[doc(hidden)]
pub mod data;
mod http;
pub mod loopback;
#[doc(hidden)]
pub mod overview;
#[doc(hidden)]
pub mod process;
#[doc(hidden)]
pub mod server;
#[doc(hidden)]
pub mod telemetry;
#[doc(hidden)]
pub mod terminal;
