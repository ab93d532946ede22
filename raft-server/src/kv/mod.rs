//! The replicated key-value store: its state machine, the client protocol, the port that serves
//! it, and the client.
//!
//! `client_api` and [`client`] are the two sides of [`protocol`]; they do not use each other.
//! `access` decides which of their requests a client may make. `services` has the methods of etcd's API,
//! whose types are in `messages`, and `etcd_api` is the port that serves them. [`state_machine`] and [`settings`]
//! use no port. All but the client and what it exchanges need the feature `server`.
//!
//! # Retries of a command
//!
//! Each kind of retry has one owner. An owner that gives up reports to the one in the next row.
//!
//! | what failed | owner | what it repeats | applied once because of |
//! | --- | --- | --- | --- |
//! | a message between follower and leader | the follower in `raft-core` | the message, to the same leader | the number of the message |
//! | the leader, before the outcome is known | `client_api::commands` | the proposal, at the same node | a session of the client or of the node |
//! | the node or the connection; or the node refuses | `client::call` | the request, at any node | the session of the client; a refused command has no effect |

#![cfg_attr(
    not(feature = "server"),
    allow(dead_code, unused_imports, reason = "the shared modules also hold the node's side")
)]

#[cfg(feature = "server")]
pub mod access;
pub mod client;
#[cfg(feature = "server")]
pub mod client_api;
mod data;
#[cfg(feature = "server")]
pub mod etcd_api;
#[cfg(all(feature = "server", any(test, fuzzing)))]
pub mod fuzz_targets;
#[cfg(feature = "server")]
pub mod messages;
pub mod protocol;
#[cfg(feature = "server")]
pub mod services;
pub mod settings;
#[cfg(feature = "server")]
pub mod state_machine;
#[cfg(feature = "server")]
pub mod timing;

/// The commands and queries of the store, and their results. The feature `server` adds the store.
#[cfg(not(feature = "server"))]
pub mod state_machine {
    pub use super::data::*;
}
