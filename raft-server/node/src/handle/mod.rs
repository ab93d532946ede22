//! The caller's side of a running node.

mod backup;
mod commands;
mod counters;
mod fencing;
mod handover;
mod history;
mod insight;
mod managed;
mod may_stop;
mod members;
mod node_handle;
mod positions;
mod recordings;
mod retries;
mod services;
mod settings;
mod stamps;
mod waiter;

pub use commands::CommandStream;
pub use counters::CounterSums;
pub use fencing::Leading;
pub use node_handle::NodeHandle;
pub use recordings::RecordingError;
pub(crate) use retries::Attempts;
pub use waiter::Waiter;
