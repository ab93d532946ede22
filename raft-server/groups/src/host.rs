//! The handle of a host.

use std::fmt;
use std::sync::Arc;

use futures_util::{StreamExt, stream};
use raft_core::ports::{PeerAddress, StateMachine};
use raft_core::{BrokenMark, GroupId, Identity, Settings};
use raft_server_node::{BoxError, CapturedState, HistoryId, NodeHandle, Removal, StopReason};

use crate::connections::UnknownGroup;
use crate::error::GroupError;
use crate::group_machine::GroupMachine;
use crate::life::{self, Open};
use crate::limits::group_settings;
use crate::observation::{HostEvents, HostExplanation, HostStatus};
use crate::parts::Parts;
use crate::registry::{Absence, Phase};
use crate::salvage;
use crate::start::Start;
use crate::unpoisoned::lock;

/// The groups that one call recovers at a time.
const RECOVERING_MAX: usize = 256;

/// The members of many Raft groups in one process. All have the node id of the host, and share its log, its transport
/// and its threads. Clones refer to the same host; dropping the last one shuts it down.
///
/// A call that changes a group runs to its end, also if its future is dropped. One group that fails stops alone. A failure
/// of the log stops all.
#[derive(Clone)]
pub struct GroupHost(Arc<LastHandle>);

struct LastHandle(Arc<Parts>);

/// What [`GroupHost::recover`] has done.
#[derive(Debug, Default)]
#[must_use = "some groups may have failed"]
#[non_exhaustive]
pub struct Recovery {
    /// The groups that run now, ascending.
    pub started: Vec<GroupId>,
    /// Those that do not, ascending. They stay in the log.
    pub failed: Vec<(GroupId, GroupError)>,
}

/// The life of groups.
impl GroupHost {
    /// The settings of each group, unless the builder gets others. They are those of
    /// [`Node::settings`](raft_server_node::Node::settings) with an election timeout of 1 s, heartbeats every 200 ms, 8 MiB of
    /// commands in progress, and 5,000 entries or 4 MiB that the log keeps.
    #[must_use]
    pub fn settings() -> Settings {
        group_settings()
    }

    pub(crate) fn new(parts: Arc<Parts>) -> Self {
        Self(Arc::new(LastHandle(parts)))
    }

    /// Creates the member of a group on this host, and starts it. On return it is durable: after a restart it is
    /// [recovered](Self::recover). Calls that overlap share their syncs.
    ///
    /// # Errors
    /// When the group exists, when it was destroyed and neither [joins](Start::join) nor is restored, when this host is
    /// no founder, or when its node does not start. If [`groups`](Self::groups) has it after the last of these, recover or destroy it.
    pub async fn create(
        &self,
        group: GroupId,
        start: Start,
        machine: impl StateMachine,
    ) -> Result<NodeHandle, GroupError> {
        self.create_with(group, start, GroupMachine::plain(machine)).await
    }

    /// As [`create`](Self::create), also for a [managed](GroupMachine::managed) machine, which has sessions and rolling
    /// upgrades. Recover such a group with [`recover_with`](Self::recover_with).
    ///
    /// # Errors
    /// Those of `create`.
    pub async fn create_with(
        &self,
        group: GroupId,
        start: Start,
        machine: GroupMachine,
    ) -> Result<NodeHandle, GroupError> {
        self.create_member(group, start, Some(machine)).await
    }

    /// As [`create`](Self::create), for a [witness](raft_server_node::NodeBuilder::witness). A host may be a witness in some
    /// groups and a full member in others. [`recover`](Self::recover) opens no state machine for a witness.
    ///
    /// # Errors
    /// Those of `create`.
    pub async fn create_witness(
        &self,
        group: GroupId,
        start: Start,
    ) -> Result<NodeHandle, GroupError> {
        self.create_member(group, start, None).await
    }

    async fn create_member(
        &self,
        group: GroupId,
        start: Start,
        machine: Option<GroupMachine>,
    ) -> Result<NodeHandle, GroupError> {
        let parts = self.parts();
        if start.founders().is_some_and(|founders| !founders.contains(parts.identity.node)) {
            return Err(GroupError::NotAFounder(group));
        }
        let identity = parts.registry.begin_create(group, start.may_return())?;
        let created = life::create(Arc::clone(parts), identity, start, machine);
        parts.machine.complete(created).await.unwrap_or(Err(GroupError::HostStopped))
    }

    /// Starts all groups in the log that do not run: after a restart, or after some have stopped. `open` returns the state
    /// machine of one, and may block. Each group serves as soon as it has started; this returns when all have, however
    /// long their state machines take.
    pub async fn recover<M: StateMachine>(
        &self,
        open: impl Fn(Identity) -> Result<M, BoxError> + Send + Sync + 'static,
    ) -> Recovery {
        self.recover_with(move |identity| open(identity).map(GroupMachine::plain)).await
    }

    /// As [`recover`](Self::recover), also for [managed](GroupMachine::managed) machines.
    pub async fn recover_with(
        &self,
        open: impl Fn(Identity) -> Result<GroupMachine, BoxError> + Send + Sync + 'static,
    ) -> Recovery {
        let open: Open = Arc::new(open);
        let shards = self.parts().unknown.shard_port();
        self.recover_where(|group| shards.as_ref().is_none_or(|it| !it.has(group)), open).await
    }

    pub(crate) async fn recover_where(
        &self,
        is_wanted: impl Fn(GroupId) -> bool,
        open: Open,
    ) -> Recovery {
        let _recovery = Arc::clone(&self.parts().recoveries);
        let stored = self.parts().registry.all().into_iter().filter(|(_, phase)| phase.is_stored());
        let groups: Vec<_> = stored.map(|(group, _)| group).filter(|&it| is_wanted(it)).collect();
        let starts = stream::iter(groups).map(|group| self.recover_one(group, Arc::clone(&open)));
        let mut outcomes: Vec<_> = starts.buffer_unordered(RECOVERING_MAX).collect().await;
        outcomes.sort_by_key(|&(group, _)| group);
        let mut recovery = Recovery::default();
        for (group, outcome) in outcomes {
            match outcome {
                Ok(()) => recovery.started.push(group),
                Err(error) => recovery.failed.push((group, error)),
            }
        }
        recovery
    }

    /// Stops the member of a group on this host, and removes its log and its snapshots. Remove it from the membership
    /// first, and its state machine's data afterwards. Only a tombstone stays: the group can come back to this host only as
    /// a new member with a later incarnation, which [joins](Start::join) or is [restored](Start::create).
    ///
    /// # Errors
    /// When the host does not have the group, another call changes it, a call of its state machine does not return, or a
    /// store fails.
    pub async fn destroy(&self, group: GroupId) -> Result<(), GroupError> {
        self.destroy_if(group, None).await
    }

    /// As [`destroy`](Self::destroy), if this proof of a removal still holds: for a task that follows
    /// [`HostEvent::GroupRemoved`](crate::HostEvent::GroupRemoved).
    ///
    /// # Errors
    /// [`GroupError::NotRemoved`] if the member was added again or does not run, [`GroupError::Busy`] if it is a shard that
    /// has entries that it does not apply in time, and those of `destroy`.
    pub async fn destroy_removed(&self, group: GroupId, proof: Removal) -> Result<(), GroupError> {
        let removed = self.group(group).filter(|it| it.history_now().removal == Some(proof));
        removed.ok_or(GroupError::NotRemoved(group))?;
        if self.parts().unknown.shard_port().is_some_and(|shards| shards.has(group)) {
            self.until_childless(group).await?;
            if self.is_destroyed(group) {
                return Ok(());
            }
        }
        self.destroy_if(group, Some(proof)).await
    }

    /// Establishes this history of a group when that is next [recovered](Self::recover): for one that has
    /// [yielded](raft_server_node::Yielded) and is to go on.
    pub fn confirm_history(&self, group: GroupId, history: HistoryId) {
        lock(&self.parts().confirmed).insert(group, history);
    }

    /// Makes a backup of a group that has lost its quorum for good, from the whole log of its member on this host: see
    /// [`Survivor::salvage`](raft_server_node::Survivor::salvage). The member is stopped first, and its data is not changed:
    /// [`recover`](Self::recover) would start it again. `open` then returns its state machine; `scratch` is another, empty one.
    ///
    /// Take the backup with the highest `last` of all survivors, and save it. Restore it with [`Start::create`] under a new
    /// id, or under the same id once the survivors are destroyed. A member that has [yielded](raft_server_node::Yielded) holds
    /// another history, and is no survivor.
    ///
    /// # Errors
    /// When the host does not have the group, another call changes it, or its data cannot be read.
    pub async fn salvage<M: StateMachine>(
        &self,
        group: GroupId,
        open: impl FnOnce(Identity) -> Result<M, BoxError> + Send + 'static,
        scratch: M,
    ) -> Result<CapturedState, GroupError> {
        let parts = self.parts();
        let (identity, phase) = parts.registry.begin_change(group, |_| true)?;
        let salvaged = salvage::salvage(Arc::clone(parts), identity, phase, open, scratch);
        parts.machine.complete(salvaged).await.unwrap_or(Err(GroupError::HostStopped))
    }

    /// Removes the mark that a failure of its state machine has left in the log of a group, and returns it. The group can be
    /// recovered then.
    ///
    /// # Errors
    /// When the log has failed.
    pub async fn mark_fixed(&self, group: GroupId) -> Result<Option<BrokenMark>, GroupError> {
        Ok(self.parts().log.mark_fixed(group).await?)
    }

    /// Stops all groups, and closes the stores and the transport. The host first
    /// [drains](Self::drain), for at most half of
    /// [`shutdown_time_max`](crate::HostLimits::shutdown_time_max).
    pub async fn shutdown(&self) {
        self.parts().shutdown.notify_one();
        self.stopped().await;
    }

    /// Waits until the host has stopped, and returns why: a shutdown, or a failure of its log.
    pub async fn stopped(&self) -> StopReason {
        let mut stopped = self.parts().stopped.subscribe();
        let reason = stopped.wait_for(Option::is_some).await.ok().and_then(|reason| reason.clone());
        reason.unwrap_or(StopReason::RuntimeEnded)
    }

    async fn destroy_if(&self, group: GroupId, proof: Option<Removal>) -> Result<(), GroupError> {
        let parts = self.parts();
        let (identity, phase) = parts.registry.begin_change(group, |_| true)?;
        let destroyed = life::destroy(Arc::clone(parts), identity, phase, proof);
        parts.machine.complete(destroyed).await.unwrap_or(Err(GroupError::HostStopped))
    }

    async fn recover_one(&self, group: GroupId, open: Open) -> (GroupId, Result<(), GroupError>) {
        let parts = self.parts();
        let started = async {
            let (identity, _) = parts.registry.begin_change(group, Phase::is_stored)?;
            let recovered =
                parts.machine.complete(life::recover(Arc::clone(parts), identity, open));
            recovered.await.ok_or(GroupError::HostStopped)?.map(drop)
        };
        (group, started.await)
    }

    pub(crate) fn parts(&self) -> &Arc<Parts> {
        &self.0.0
    }
}

/// Groups and peers.
impl GroupHost {
    /// The handle of a group that runs. To drop it does not stop the group.
    #[must_use]
    pub fn group(&self, group: GroupId) -> Option<NodeHandle> {
        self.parts().registry.handle(group)
    }

    /// The groups of this host, ascending, whether they run or not.
    #[must_use]
    pub fn groups(&self) -> Vec<GroupId> {
        self.parts().registry.all().into_iter().map(|(group, _)| group).collect()
    }

    /// Whether this group was destroyed here, and has not joined again.
    #[must_use]
    pub fn is_destroyed(&self, group: GroupId) -> bool {
        matches!(self.parts().registry.absence(group), Absence::Destroyed(_))
    }

    /// The identity of the member of a group on this host, or the one that it would be created with.
    #[must_use]
    pub fn identity_of(&self, group: GroupId) -> Identity {
        self.parts().registry.identity_of(group)
    }

    /// Replaces the hosts that are admitted beside the members of the groups, and whose addresses count before those in
    /// memberships. A host joins a group only if it admits that of the leader.
    pub fn set_peers(&self, peers: Vec<PeerAddress>) {
        self.parts().watcher.wires.list_peers(peers);
    }

    /// Calls `callback` for messages of groups that this host does not have, about once in an election timeout for each.
    /// It runs on a thread of the transport, and must not block: send the group to a task, which decides whether to
    /// [`create`](Self::create) it. A callback that holds a `GroupHost` keeps the host from shutting down by a drop.
    ///
    /// A [draining](Self::drain) host does not report the groups that it has destroyed. A new leader also sends to the member
    /// that was removed last, and a decommissioned host must not join again.
    ///
    /// Once the [shards](crate::shards::Shards::open) are open, only ordinary groups are reported. So open them first.
    pub fn on_unknown_group(&self, callback: impl Fn(UnknownGroup) + Send + Sync + 'static) {
        let parts = Arc::downgrade(self.parts());
        let callback = move |unknown: UnknownGroup| {
            if !(unknown.was_destroyed && parts.upgrade().is_some_and(|it| it.is_draining())) {
                callback(unknown);
            }
        };
        let earlier = lock(&self.parts().unknown.callback).replace(Arc::new(callback));
        drop(earlier);
    }

    /// Its figures. Takes time for each group, and wakes none.
    #[must_use]
    pub fn status(&self) -> HostStatus {
        self.parts().status()
    }

    /// What holds up its groups. Takes time for each group, and wakes none.
    #[must_use]
    pub fn explain(&self) -> HostExplanation {
        self.parts().explain()
    }

    /// The address at which the transport listens, with the port that the system has chosen for port 0. `None` if the
    /// transport [has none](raft_core::ports::Transport::local_address).
    #[must_use]
    pub fn local_address(&self) -> Option<std::net::SocketAddr> {
        self.parts().watcher.wires.transport.get()?.local_address()
    }

    /// Its events from now on.
    #[must_use]
    pub fn events(&self) -> HostEvents {
        self.parts().watcher.events.subscribe()
    }
}

impl fmt::Debug for GroupHost {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("GroupHost")
            .field("node", &self.parts().identity.node)
            .finish_non_exhaustive()
    }
}

impl Drop for LastHandle {
    fn drop(&mut self) {
        self.0.shutdown.notify_one();
    }
}
