//! What a database does beside its node: it works while it leads, waits for entries, and follows the commands.

use std::sync::Arc;
use std::time::Duration;

use raft_core::{LogIndex, NodeId, RoleKind};
use raft_server_node::{NodeHandle, StreamError};
use tokio::time::{sleep, timeout};

use super::observed::digest_of;
use super::shared::Shared;

/// The commands that a stream returns before the next one is opened.
const STREAM_COMMANDS: u64 = 30;

/// Part of one process.
pub(super) struct Embedder {
    pub(super) shared: Arc<Shared>,
    pub(super) node: NodeId,
    pub(super) handle: NodeHandle,
}

impl Embedder {
    /// Runs until the node stops.
    pub(super) async fn run(self) {
        tokio::select! {
            biased;
            _ = self.handle.stopped() => {}
            () = self.lead() => {}
            () = self.watch_divergences() => {}
            () = self.follow() => {}
        }
    }

    async fn lead(&self) {
        let node = self.node;
        while let Ok(leading) = self.handle.leading().await {
            let (term, flushed) = (leading.term(), self.shared.records(|all| all.flushed(node)));
            if flushed.term < term {
                let observed =
                    format!("node {node} leads in term {term}, and is at entry {flushed}");
                self.shared.violate("work of a leader begins after all earlier entries", &observed);
            }
            let mut known = self.handle.subscribe();
            let has_lost = known.wait_for(|now| (now.role, now.term) != (RoleKind::Leader, term));
            drop(has_lost.await);
            if !leading.has_ended() {
                let observed = format!("that of node {node} in term {term} does not");
                self.shared.violate("work of a leader ends with its leadership", &observed);
            }
            leading.ended().await;
        }
    }

    async fn watch_divergences(&self) {
        let (node, mut divergences) = (self.node, self.handle.divergences());
        while divergences.changed().await.is_ok() {
            let differing = self.shared.records(|all| all.differing);
            for found in divergences.borrow_and_update().iter() {
                if ![Some(node), Some(found.peer)].contains(&differing) {
                    self.shared.violate(
                        "equal states have equal digests",
                        &format!("node {node}: {found}"),
                    );
                }
            }
        }
    }

    /// Most of the time there is no stream, so that logs are compacted.
    async fn follow(&self) {
        loop {
            sleep(self.shared.millis(0..6_000)).await;
            let applied = self.shared.records(|all| all.flushed(self.node)).index;
            self.wait_for(applied + self.shared.below(4)).await;
            let from = LogIndex((applied.get() + 3).saturating_sub(self.shared.below(12)));
            let _ = timeout(Duration::from_secs(2), self.stream(from)).await;
        }
    }

    async fn wait_for(&self, index: LogIndex) {
        let node = self.node;
        let waited = self.handle.wait_for_applied(index, Duration::from_millis(500)).await;
        let flushed = self.shared.records(|all| all.flushed(node)).index;
        if waited.is_ok() && flushed < index {
            let observed = format!("node {node} is at entry {flushed}, not at {index}");
            self.shared.violate("a wait for an entry ends when it is applied", &observed);
        }
    }

    async fn stream(&self, mut next: LogIndex) {
        let node = self.node;
        let mut stream = self.handle.commands(next);
        let mut has_begun = false;
        for _ in 0..STREAM_COMMANDS {
            // Calls are cancelled at any point.
            let Ok(outcome) = timeout(self.shared.millis(0..100), stream.next()).await else {
                continue;
            };
            match outcome {
                Ok((id, command)) => {
                    if self.shared.first_command_from(next) != Some((id, digest_of(&command))) {
                        let observed =
                            format!("that of node {node} continues at {next} with entry {id}");
                        self.shared.violate("streams have every command in order", &observed);
                    }
                    next = id.index.next();
                    self.shared.count(|count| count.streamed_commands += 1);
                    has_begun = true;
                    sleep(self.shared.millis(0..300)).await;
                }
                // Only a snapshot of the leader takes entries from a stream that has begun.
                Err(error @ StreamError::Compacted { .. }) if has_begun => {
                    if self.handle.status().await.counters.snapshots_received == 0 {
                        self.shared.violate(
                            "streams keep their entries",
                            &format!("node {node}: {error}"),
                        );
                    }
                    return;
                }
                Err(_) => return,
            }
        }
    }
}
