//! How a group begins on a host.

use std::fmt;

use raft_core::Membership;
use raft_core::ports::{SnapshotSource, StateMachine, StorageFailure};
use raft_server_node::NodeBuilder;

type OpenState = Box<
    dyn FnOnce(&mut dyn StateMachine) -> Result<Box<dyn SnapshotSource>, StorageFailure> + Send,
>;

/// How a group begins on a host ([`GroupHost::create`](crate::GroupHost::create)).
///
/// Every founder of a group passes the same membership; those that differ refuse each other their votes. With the default
/// settings the first election needs all founders ([`FirstElection`](raft_core::FirstElection)).
pub struct Start {
    /// `None` for a member that joins.
    founders: Option<Membership>,
    state: Option<OpenState>,
}

impl Start {
    /// A founder of a group whose state machine is empty.
    #[must_use]
    pub const fn empty(founders: Membership) -> Self {
        Self { founders: Some(founders), state: None }
    }

    /// A founder of a group that begins with data, as after a split. `state` returns a captured state, the same at every
    /// founder: see [`NodeBuilder::bootstrap_from`].
    #[must_use]
    pub fn from_state(
        founders: Membership,
        state: impl FnOnce(&mut dyn StateMachine) -> Result<Box<dyn SnapshotSource>, StorageFailure>
        + Send
        + 'static,
    ) -> Self {
        Self { founders: Some(founders), state: Some(Box::new(state)) }
    }

    /// A member that waits until the leader of the group adds it.
    #[must_use]
    pub const fn join() -> Self {
        Self { founders: None, state: None }
    }

    pub(crate) const fn founders(&self) -> Option<&Membership> {
        self.founders.as_ref()
    }

    pub(crate) fn configure(self, node: NodeBuilder) -> NodeBuilder {
        match (self.founders, self.state) {
            (Some(founders), Some(state)) => node.bootstrap_from(founders, state),
            (Some(founders), None) => node.bootstrap(founders),
            (None, _) => node,
        }
    }
}

impl fmt::Debug for Start {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let has_state = self.state.is_some();
        f.debug_struct("Start")
            .field("founders", &self.founders)
            .field("has_state", &has_state)
            .finish()
    }
}
