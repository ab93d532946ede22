//! The explicit step that creates a cluster.

use std::fmt;

use raft_core::ports::{SnapshotSource, StateMachine, StorageFailure};
use raft_core::{LogId, Membership, Term};

use crate::bootstrap::Bootstrap;
use crate::capture::CapturedState;
use crate::history::{Origin, replaced};

/// The founders of a new cluster or group, and the state with which it begins
/// ([`NodeBuilder::create_cluster`](crate::NodeBuilder::create_cluster)).
///
/// Each founder gets the same one, once. It begins a history of its own, whose members exchange nothing with those of
/// an earlier one.
pub struct NewCluster {
    pub(crate) bootstrap: Bootstrap,
}

impl NewCluster {
    /// A cluster whose state machine is empty, or is the same at every node that ever joins: the log does not carry
    /// what a state machine holds at index 0.
    #[must_use]
    pub fn empty(founders: Membership) -> Self {
        Self { bootstrap: Bootstrap::explicit(founders, None) }
    }

    /// A cluster that begins with data, as after an import. The node needs a snapshot store.
    ///
    /// `state` is called on the thread of the state machine. With `|machine| machine.capture()` it returns what the
    /// state machine holds at index 0. The result becomes the snapshot up to entry 1, to which the state machine is
    /// restored. Nodes that join receive it. Terms begin at a [floor](Self::term_floor).
    #[must_use]
    pub fn from_state(
        founders: Membership,
        state: impl FnOnce(&mut dyn StateMachine) -> Result<Box<dyn SnapshotSource>, StorageFailure>
        + Send
        + 'static,
    ) -> Self {
        Self { bootstrap: Bootstrap::explicit(founders, Some(Box::new(state))) }
    }

    /// As [`from_state`](Self::from_state), for a cluster that restores a backup: [a file](CapturedState::open), the
    /// result of [`NodeHandle::backup`](crate::NodeHandle::backup), or the state of a [`Survivor`](crate::Survivor).
    /// The members in the backup do not count.
    #[must_use]
    pub fn from_backup(founders: Membership, backup: CapturedState) -> Self {
        let CapturedState { last, membership: (_, saved), source } = backup;
        let empty = "the backup has no entry: it was taken at a node without data; use another one";
        let state = (last != LogId::ORIGIN).then_some(source);
        let mut new =
            Self::from_state(founders, move |_| state.ok_or_else(|| StorageFailure::of(empty)));
        new.bootstrap.known_term = last.term;
        let founders = Origin::BACKUP.mark(new.bootstrap.membership);
        new.bootstrap.membership = replaced::for_founders(founders, &saved);
        new
    }

    /// Makes every term of the cluster higher than this one, which is at most
    /// [`TERM_FLOOR_MAX`](crate::recovery::TERM_FLOOR_MAX): pass the highest fencing token that was ever given.
    ///
    /// A cluster that begins with a state also stays above the term of its backup, and above
    /// [a floor from the clock](crate::recovery::clock_floor). A simulated host does not read that clock.
    #[must_use]
    pub const fn term_floor(mut self, term: Term) -> Self {
        self.bootstrap.term_floor = Some(term);
        self
    }

    /// The first membership, with the [record](Membership::record) of its history.
    #[must_use]
    pub const fn founders(&self) -> &Membership {
        &self.bootstrap.membership
    }

    /// Whether it begins with a [backup](Self::from_backup).
    #[must_use]
    pub fn is_restore(&self) -> bool {
        Origin::read(self.founders()) == Some(Origin::BACKUP)
    }
}

impl fmt::Debug for NewCluster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("NewCluster")
            .field("founders", self.founders())
            .field("is_restore", &self.is_restore())
            .finish_non_exhaustive()
    }
}
