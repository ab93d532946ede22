//! What clients learn and change of this process.

use std::sync::{Arc, OnceLock, Weak};

use futures_util::future::BoxFuture;
use raft_server_port::Console;
use raft_server_protocol::wire::{LogLevelChange, LogLevelReport};

use crate::http::{Watched, node_overview};
use crate::telemetry::LogLevel;

/// The console of a node.
#[derive(Debug)]
pub(crate) struct NodeConsole {
    /// Weak, because the node's parts include the port that has this console.
    watched: Weak<OnceLock<Watched>>,
    log_level: Arc<LogLevel>,
}

impl NodeConsole {
    /// The console of a node that may not have started yet.
    pub(super) fn new(watched: &Arc<OnceLock<Watched>>, log_level: Arc<LogLevel>) -> Self {
        Self { watched: Arc::downgrade(watched), log_level }
    }
}

impl Console for NodeConsole {
    fn overview(&self) -> BoxFuture<'_, Option<String>> {
        Box::pin(async {
            let started = self.watched.upgrade()?;
            serde_json::to_string(&node_overview(started.get()?).await).ok()
        })
    }

    fn log_level(&self) -> LogLevelReport {
        self.log_level.report()
    }

    fn change_log_level(&self, client: &str, change: LogLevelChange) -> Result<(), String> {
        self.log_level.change(client, change)
    }
}
