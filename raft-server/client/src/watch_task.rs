//! Receives the events of a watch, and continues at another node when its own fails.
//!
//! It reads its stream whatever the program does. Unread data would hold memory at the node, and QUIC closes a
//! connection whose stream has too many unread pieces.

use std::sync::Arc;
use std::time::Duration;

use raft_server_protocol::commands::StoreRefusal;
use raft_server_protocol::wire::{Call, Reply, WatchRequest};
use tokio::time::{sleep, timeout};
use tracing::debug;

use crate::call::Caller;
use crate::call_stream::CallStream;
use crate::error::Error;
use crate::exchange::other_reply;
use crate::inbox::Inbox;
use crate::nodes::{NodeIndex, Target};
use crate::progress::RetrySafety;

/// The name by which log filters select this file.
const TARGET: &str = "raft_server::kv::client::watch_task";

/// A node reports the progress of a watch every second. After this time it has to show that it runs.
const QUIET_TIME_MAX: Duration = Duration::from_millis(1500);
/// The longest pause before a watch begins again. All watches of a node end together.
const PAUSE_MAX: Duration = Duration::from_millis(100);

pub(crate) struct WatchTask {
    pub(crate) caller: Arc<Caller>,
    /// Begins with the first revision that was not passed to the inbox.
    pub(crate) request: WatchRequest,
    pub(crate) inbox: Arc<Inbox>,
}

/// The watch at one node.
pub(crate) struct Open {
    node: NodeIndex,
    stream: CallStream,
}

impl WatchTask {
    pub(crate) async fn begin(&mut self) -> Result<Open, Error> {
        let (call, deadline) = (Call::Watch(self.request.clone()), self.caller.deadline());
        let called = self.caller.call(Target::AnyNode, call, RetrySafety::Idempotent, deadline);
        let ((reply, stream, node), _) = called.await?;
        let Reply::Watching { from } = reply else { return Err(other_reply(&reply)) };
        self.request.from = Some(from);
        self.inbox.push(Vec::new(), from);
        Ok(Open { node, stream })
    }

    /// Never ends: after an error that lasts, each call of the program leads to another attempt, and to that error.
    pub(crate) async fn run(mut self, first: Open) {
        let mut ended = self.follow(first).await;
        loop {
            if let Err(error) = ended {
                let passes =
                    matches!(error, Error::Unavailable { .. }) && !self.caller.cannot_connect();
                self.inbox.fail(error);
                if !passes {
                    self.inbox.taken().await;
                }
            }
            sleep(PAUSE_MAX.mul_f64(fastrand::f64())).await;
            ended = match self.begin().await {
                Ok(open) => self.follow(open).await,
                Err(error) => Err(error),
            };
        }
    }

    /// Passes on the events of one node, until it fails or the inbox is full.
    async fn follow(&mut self, mut open: Open) -> Result<(), Error> {
        let mut incomplete = Vec::new();
        loop {
            match open.receive().await {
                Reply::Events { mut events, up_to } => {
                    incomplete.append(&mut events);
                    let Some(up_to) = up_to else { continue };
                    let next = self.request.from.unwrap_or_default().max(up_to.next());
                    self.request.from = Some(next);
                    if !self.inbox.push(std::mem::take(&mut incomplete), next) {
                        drop(open);
                        self.inbox.taken().await;
                        return Ok(());
                    }
                }
                Reply::Unavailable(reason) | Reply::Unknown(reason) => {
                    debug!(target: TARGET, reason, "a watch is interrupted");
                    self.caller.nodes().avoid(open.node);
                    return Ok(());
                }
                Reply::Compacted { compact_revision } => {
                    return Err(Error::Refused(StoreRefusal::Compacted { compact_revision }));
                }
                Reply::Invalid(reason) => return Err(Error::Invalid { reason }),
                other @ (Reply::Watching { .. }
                | Reply::Lease { .. }
                | Reply::Leases(_)
                | Reply::Overview(_)
                | Reply::LogLevel(_)
                | Reply::Written { .. }
                | Reply::NoSuchLease(_)
                | _) => return Err(other_reply(&other)),
            }
        }
    }
}

impl Open {
    /// The next reply. The end of the stream, and a silent node, count as [`Reply::Unavailable`].
    async fn receive(&mut self) -> Reply {
        if let Ok(received) = timeout(QUIET_TIME_MAX, self.stream.next()).await {
            return received.unwrap_or_else(Reply::Unavailable);
        }
        let connection = Arc::clone(self.stream.connection());
        let _due = connection.expect_reply();
        tokio::select! {
            biased;
            received = self.stream.next() => received.unwrap_or_else(Reply::Unavailable),
            () = connection.silent() => Reply::Unavailable("the node is silent".to_owned()),
        }
    }
}
