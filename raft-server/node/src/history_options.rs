//! What a program tells a node about its history.

use std::time::Duration;

use raft_storage::MemLogStore;

use crate::builder::NodeBuilder;
use crate::history::{HistoryId, Origin, RolesStanding, StatedRoles};
use crate::life::hash;
use crate::witness::NoState;

/// The history.
impl NodeBuilder {
    /// Names the installation. A history that this node begins records the token. It does not [yield](crate::Yielded) to one
    /// that has recorded another token: so a new token begins a new cluster on the machines of an old one.
    #[must_use]
    pub fn token(mut self, token: &str) -> Self {
        self.life.token = Some(hash(token));
        self
    }

    /// Establishes this history, if it is the one of this node: for a node that has [yielded](crate::Yielded) and is to go on.
    /// It has no effect on any other history, or on a node that was [left behind](crate::LeftBehind), so it may stay in a
    /// configuration.
    #[must_use]
    pub const fn confirm_history(mut self, history: HistoryId) -> Self {
        self.life.confirmed = Some(history);
        self
    }

    /// A history that was begun implicitly is established once one process has served it for this long. The default is an hour.
    #[must_use]
    pub const fn established_after(mut self, time: Duration) -> Self {
        self.life.established_after = time;
        self
    }

    /// States that this program supports the versions up to `version` of something, such as its commands. Once every member
    /// does, the leader commits an [`Agreement`](crate::Agreement), and nodes without that version are refused from then on.
    ///
    /// A node has at most 8 names, of at most 32 letters, digits and `-_.`; otherwise it does not start. A
    /// [managed](Self::managed) state machine takes two of them.
    #[must_use]
    pub fn supports(mut self, name: &str, version: u64) -> Self {
        self.life.supports.insert(name.to_owned(), version);
        self
    }

    /// While its log has no record, the node acts as one of release 0.1.2, which cannot read a record. So its cluster gets no
    /// identity and can return to that release, but has none of the guards of a history. With a witness it changes nothing.
    #[must_use]
    pub const fn allow_rollback(mut self, allows: bool) -> Self {
        self.life.allows_rollback = allows;
        self
    }

    /// Tells the other members which roles the clients of this node have, and compares theirs. A difference is a
    /// [problem](crate::NodeHandle::problems). `standing` is the last one in [`HistoryStatus::roles`](crate::HistoryStatus::roles),
    /// and [`Joining`](RolesStanding::Joining) for a new node that is no founder.
    #[must_use]
    pub const fn state_roles(mut self, roles: StatedRoles, standing: RolesStanding) -> Self {
        self.life.roles = Some((roles, standing));
        self
    }

    /// A node that is the only member campaigns without waiting for an election timeout. While its history is young, it still
    /// listens first for the members of an earlier one.
    #[must_use]
    pub const fn campaign_at_start_if_alone(mut self) -> Self {
        self.life.campaigns_at_start = true;
        self
    }

    /// A member that starts with empty stores asks to take the place of its predecessor, and a leader grants that: to one
    /// member at a time, once the predecessor has been silent for ten election timeouts, and in its former role. Set it at
    /// every member. The transport must authenticate the nodes. Begin the cluster with
    /// [`create_cluster`](Self::create_cluster), since members that [bootstrap](Self::bootstrap) again could begin another.
    ///
    /// A member is repaired at most three times in a row. The count ends when a successor has lasted for `probation`.
    /// [`HistoryStatus`](crate::HistoryStatus) shows the progress.
    #[must_use]
    pub const fn self_repair(mut self, probation: Duration) -> Self {
        self.life.self_repair = Some(probation);
        self
    }

    /// The node stands in for a member with [`self_repair`](Self::self_repair) whose data of this history is damaged. It
    /// has no stores and no state machine, takes no part in Raft, and only asks whether that data may be set aside. Give it a
    /// new incarnation, a transport and the [`peers`](Self::peers).
    ///
    /// At [`RepairState::Agreed`](crate::RepairState::Agreed), shut it down, move the data, and start the member with empty
    /// stores and yet another incarnation. Keep the data until that one has caught up.
    #[must_use]
    pub fn stand_in(mut self, history: HistoryId) -> Self {
        self.life.stands_in = Some(history);
        self.store(MemLogStore::new()).state_machine(NoState)
    }

    /// For a node that has survived a recovery which has kept its log: it belongs to the history with this origin, and the
    /// identities of others in that log do not bind it. Pass it at every start.
    #[must_use]
    pub const fn recovered_as(mut self, origin: Origin) -> Self {
        self.life.origin = Some(origin);
        self
    }
}
