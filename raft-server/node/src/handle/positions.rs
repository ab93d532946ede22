//! The positions of writes and answers, and reads that are at least that new.

use std::sync::atomic::Ordering;
use std::time::Duration;

use raft_core::LogIndex;
use tokio::time::timeout;

use super::node_handle::NodeHandle;
use crate::consistency::Consistency;
use crate::error::ReadError;
use crate::position::Position;

impl NodeHandle {
    /// The position of an entry that this node has applied.
    #[must_use]
    pub fn position_of(&self, index: LogIndex) -> Position {
        Position { history: self.shared().history.read(|it| it.id), index }
    }

    /// A position that covers every output and every answer that a [managed](crate::typed::Managed) state machine has
    /// returned at this node. With another state machine it covers the outputs.
    #[must_use]
    pub fn position(&self) -> Position {
        let reached = self.shared().managed.as_ref().map(|it| it.reached.load(Ordering::SeqCst));
        self.position_of(self.shared().applied.get().max(LogIndex(reached.unwrap_or(0))))
    }

    /// Waits until the state of this node is at least as new as a position. It needs no leader if the node has the entry.
    ///
    /// # Errors
    /// [`ReadError::OtherHistory`] for a position from before a restore or a recovery, or of another cluster.
    pub async fn wait_for_position(
        &self,
        position: Position,
        time_max: Duration,
    ) -> Result<(), ReadError> {
        let own = || self.position().history;
        let reached = async {
            // Without both identities, an index says nothing. A new member learns its own with the log.
            if position.history.is_none() || own().is_none() {
                self.wait_until_fresh(Consistency::Linearizable, time_max).await?;
            }
            match position.history {
                None => Ok(()),
                history if history != own() => Err(ReadError::OtherHistory),
                Some(_) => self
                    .shared()
                    .applied_to(position.index)
                    .await
                    .map(drop)
                    .ok_or(ReadError::Stopped),
            }
        };
        timeout(time_max, reached).await.unwrap_or(Err(ReadError::TimedOut))
    }
}
