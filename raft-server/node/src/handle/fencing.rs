//! Work that only the leader may do, and commands that take effect only while it leads.

use bytes::Bytes;
use raft_core::Term;
use tokio::sync::watch;

use super::node_handle::NodeHandle;
use crate::consistency::AppliedCommand;
use crate::error::{ProposeError, WaitError};

/// One leadership of a node, whose state machine has applied every entry of earlier terms
/// ([`NodeHandle::leading`]).
///
/// A node learns late that another one leads. So this tells when to begin and to stop work, and does not make it
/// safe: pass [`term`](Self::term) to [`NodeHandle::propose_in_term`], and to other systems as a fencing token.
#[derive(Clone, Debug)]
pub struct Leading {
    term: Term,
    current: watch::Receiver<Option<Term>>,
}

impl NodeHandle {
    /// Waits until this node leads and has applied everything that earlier leaders have committed.
    /// [`subscribe`](Self::subscribe) shows the role before that, while the state is still old.
    ///
    /// # Errors
    /// [`WaitError::Stopped`] when the node stops.
    pub async fn leading(&self) -> Result<Leading, WaitError> {
        let mut current = self.shared().leading.subscribe();
        let begun = async { *current.wait_for(Option::is_some).await.ok()? };
        let term = tokio::select! {
            biased;
            Some(term) = begun => term,
            _ = self.stopped() => return Err(WaitError::Stopped),
        };
        Ok(Leading { term, current })
    }

    /// As [`propose_entry`](Self::propose_entry), for a command that takes effect only as an entry of this term.
    /// That holds at every member, also if the command is forwarded or its outcome is unknown. So no command of
    /// a later leader comes before it.
    ///
    /// # Errors
    /// Those of [`propose`](Self::propose), and [`ProposeError::OtherTerm`].
    pub async fn propose_in_term(
        &self,
        term: Term,
        command: Bytes,
    ) -> Result<AppliedCommand, ProposeError> {
        self.propose_once(command, Some(term)).await
    }
}

impl Leading {
    /// The term, in which no other node leads. That of every later leadership in the cluster is higher.
    #[must_use]
    pub const fn term(&self) -> Term {
        self.term
    }

    /// Whether the node has stepped down, has learned of a later term, or has stopped.
    #[must_use]
    pub fn has_ended(&self) -> bool {
        *self.current.borrow() != Some(self.term)
    }

    /// Waits until it [has ended](Self::has_ended).
    pub async fn ended(&self) {
        // An error means that the node is gone.
        let _ = self.current.clone().wait_for(|&current| current != Some(self.term)).await;
    }
}
