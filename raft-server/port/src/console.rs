//! Callbacks for the `Overview` and `LogLevel` calls.

use std::fmt;

use futures_util::future::BoxFuture;
use raft_server_protocol::wire::{LogLevelChange, LogLevelReport};

/// The part of a program that serves the calls about its process. Its methods run on the threads that serve
/// clients, and must not block.
pub trait Console: fmt::Debug + Send + Sync {
    /// The figures of the node as a JSON document; `None` while it starts. Every client may read it.
    fn overview(&self) -> BoxFuture<'_, Option<String>>;

    /// The filter of the log.
    fn log_level(&self) -> LogLevelReport;

    /// Changes the filter of the log for a client that may administer the cluster.
    ///
    /// # Errors
    /// Why the change is invalid.
    fn change_log_level(&self, client: &str, change: LogLevelChange) -> Result<(), String>;
}
