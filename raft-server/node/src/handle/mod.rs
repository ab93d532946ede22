//! The caller's side of a running node.

mod insight;
mod node_handle;
mod retries;
#[cfg(feature = "server")]
mod services;
mod settings;

pub use node_handle::NodeHandle;
