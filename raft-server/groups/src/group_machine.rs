//! The state machine of a group, and how its node runs it.

use std::fmt;

use raft_core::ports::StateMachine;
use raft_server_node::typed::{Managed, Versioned};
use raft_server_node::{Node, NodeBuilder};

/// The state machine of a group, for [`create_with`](crate::GroupHost::create_with) and
/// [`recover_with`](crate::GroupHost::recover_with). The groups of a host may have machines of both kinds.
pub struct GroupMachine(pub(crate) Box<dyn FnOnce(NodeBuilder) -> NodeBuilder + Send>);

impl GroupMachine {
    /// As [`NodeBuilder::state_machine`].
    #[must_use]
    pub fn plain(machine: impl StateMachine) -> Self {
        Self(Box::new(|node| node.state_machine(machine)))
    }

    /// As [`NodeBuilder::managed`]: the group has sessions and rolling upgrades. A machine on disk needs a
    /// [directory](Managed::directory) for each group.
    #[must_use]
    pub fn managed<M: Versioned>(machine: Managed<M>) -> Self {
        Self(Box::new(|node| node.managed(machine)))
    }

    pub(crate) fn into_node(self) -> NodeBuilder {
        self.0(Node::builder())
    }
}

impl fmt::Debug for GroupMachine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("GroupMachine").finish_non_exhaustive()
    }
}
