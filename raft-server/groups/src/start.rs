//! How a group begins on a host.

use std::fmt;

use raft_core::Membership;
use raft_core::ports::{SnapshotSource, StateMachine, StorageFailure};
use raft_server_node::{NewCluster, NodeBuilder};

type OpenState = Box<
    dyn FnOnce(&mut dyn StateMachine) -> Result<Box<dyn SnapshotSource>, StorageFailure> + Send,
>;

/// How a group begins on a host ([`GroupHost::create`](crate::GroupHost::create)).
///
/// Every founder of a group passes the same membership; those that differ refuse each other their votes. With the default
/// settings the first election needs all founders ([`FirstElection`](raft_core::FirstElection)).
pub struct Start(Way);

enum Way {
    Explicit(NewCluster),
    Implicit(Membership, Option<OpenState>),
    Join,
}

impl Start {
    /// A founder of a new group, or of one that is restored from a backup. It is a step that an operator takes **once** at each
    /// founder. Never take it because the host lacks the group: so does a host that has lost its disk.
    ///
    /// Only a [restore](NewCluster::from_backup) may use the id of a group that was destroyed on this host.
    #[must_use]
    pub const fn create(group: NewCluster) -> Self {
        Self(Way::Explicit(group))
    }

    /// A founder of a group whose state machine is empty. It begins *implicitly*, as with [`NodeBuilder::bootstrap`]. Prefer
    /// [`create`](Self::create).
    #[must_use]
    pub const fn empty(founders: Membership) -> Self {
        Self(Way::Implicit(founders, None))
    }

    /// A founder of a group that begins with data, and *implicitly*: for a group that a program founds by itself, as after a
    /// split. `state` returns a captured state, the same at every founder: see [`NodeBuilder::bootstrap_from`].
    #[must_use]
    pub fn from_state(
        founders: Membership,
        state: impl FnOnce(&mut dyn StateMachine) -> Result<Box<dyn SnapshotSource>, StorageFailure>
        + Send
        + 'static,
    ) -> Self {
        Self(Way::Implicit(founders, Some(Box::new(state))))
    }

    /// A member that waits until the leader of the group adds it.
    #[must_use]
    pub const fn join() -> Self {
        Self(Way::Join)
    }

    pub(crate) const fn founders(&self) -> Option<&Membership> {
        match &self.0 {
            Way::Explicit(group) => Some(group.founders()),
            Way::Implicit(founders, _) => Some(founders),
            Way::Join => None,
        }
    }

    /// Whether it may follow a member that was destroyed.
    pub(crate) fn may_return(&self) -> bool {
        match &self.0 {
            Way::Explicit(group) => group.is_restore(),
            Way::Implicit(..) => false,
            Way::Join => true,
        }
    }

    pub(crate) fn configure(self, node: NodeBuilder) -> NodeBuilder {
        match self.0 {
            Way::Explicit(group) => node.create_cluster(group),
            Way::Implicit(founders, Some(state)) => node.bootstrap_from(founders, state),
            Way::Implicit(founders, None) => node.bootstrap(founders),
            Way::Join => node,
        }
    }
}

impl fmt::Debug for Start {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let is_explicit = matches!(self.0, Way::Explicit(_));
        f.debug_struct("Start")
            .field("founders", &self.founders())
            .field("is_explicit", &is_explicit)
            .finish_non_exhaustive()
    }
}
