//! The replicated key-value store: its state machine, the client protocol, the port that serves
//! it, and the client.
//!
//! [`client_api`] and [`client`] are the two sides of [`protocol`]; they do not use each other.
//! [`access`] decides which of their requests a client may make. [`state_machine`] and [`settings`] use
//! none of the four.

pub mod access;
pub mod client;
pub mod client_api;
#[cfg(any(test, fuzzing))]
pub mod fuzz_targets;
pub mod protocol;
pub mod settings;
pub mod state_machine;
