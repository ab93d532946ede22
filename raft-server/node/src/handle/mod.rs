//! The caller's side of a running node.

mod insight;
mod node_handle;
mod retries;
mod services;
mod settings;

pub use node_handle::NodeHandle;
