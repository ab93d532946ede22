//! Which groups a host has, and what is done with each.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Mutex;

use raft_core::{GroupId, Identity, Incarnation};
use raft_server_node::{NodeHandle, Removal, StopReason};
use raft_storage::shared_log::HOST_GROUP;
use tokio::sync::watch;

use crate::error::{GroupError, describe};
use crate::unpoisoned::lock;

/// No member has this incarnation. Its snapshot store has the checkpoints of a shard in memory.
pub(crate) const CHECKPOINTS: Incarnation = Incarnation(u64::MAX);

/// A disk counts the incarnations of a group up from the host's, by one for each member that it destroys. A number that is
/// further away is that of another disk.
const INCARNATIONS_OF_A_DISK: u64 = 1 << 20;

/// One call at a time starts or destroys a group.
pub(crate) struct Registry {
    host: Identity,
    state: Mutex<State>,
    closing: watch::Sender<()>,
}

#[derive(Default)]
struct State {
    groups: BTreeMap<GroupId, (Incarnation, Phase)>,
    /// The last incarnation that was destroyed, of each group that does not exist.
    tombstones: BTreeMap<GroupId, Incarnation>,
    /// How far the highest incarnation that this disk has given is above the host's.
    counted: u64,
    is_closed: bool,
}

#[derive(Clone, Debug)]
pub(crate) enum Phase {
    /// In the log, with the reason if it has stopped or has failed to start.
    Stored(Option<String>),
    /// A call starts or destroys it.
    Changing,
    Running(NodeHandle),
}

/// What a host knows of a group that has no slot.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Absence {
    NotRunning,
    Destroyed(Incarnation),
    Unknown,
}

impl Registry {
    pub(crate) fn new(
        host: Identity,
        groups: impl Iterator<Item = (GroupId, Incarnation)>,
        tombstones: impl Iterator<Item = (GroupId, Incarnation)>,
    ) -> Self {
        let groups = groups.map(|(group, it)| (group, (it, Phase::Stored(None)))).collect();
        let mut state = State { groups, tombstones: tombstones.collect(), ..State::default() };
        state.counted = state.incarnations().filter_map(|it| distance(host, it)).max().unwrap_or(0);
        Self { host, state: Mutex::new(state), closing: watch::Sender::new(()) }
    }

    /// The identity that a group has, or would get.
    pub(crate) fn identity_of(&self, group: GroupId) -> Identity {
        Identity {
            group,
            incarnation: lock(&self.state).incarnation(group, self.host),
            ..self.host
        }
    }

    /// Whether this disk has given this incarnation to a member of any group. That a number is higher than the host's does
    /// not show that: the clock may have been early when this disk was set up.
    pub(crate) fn is_of_this_disk(&self, incarnation: Incarnation) -> bool {
        distance(self.host, incarnation).is_some_and(|it| it <= lock(&self.state).counted)
    }

    /// Whether a member or a tombstone has this incarnation. Release 0.1.3 may have given a shard that of another disk.
    pub(crate) fn has_had(&self, incarnation: Incarnation) -> bool {
        lock(&self.state).incarnations().any(|it| it == incarnation)
    }

    pub(crate) fn begin_create(
        &self,
        group: GroupId,
        may_return: bool,
    ) -> Result<Identity, GroupError> {
        let mut state = lock(&self.state);
        match state.groups.get(&group) {
            _ if state.is_closed => return Err(GroupError::HostStopped),
            _ if group == HOST_GROUP => return Err(GroupError::Reserved(group)),
            Some((_, Phase::Changing)) => return Err(GroupError::Busy(group)),
            Some(_) => return Err(GroupError::Exists(group)),
            None if !may_return && state.tombstones.contains_key(&group) => {
                return Err(GroupError::Destroyed(group));
            }
            None => {}
        }
        let incarnation = state.incarnation(group, self.host);
        state.counted = state.counted.max(distance(self.host, incarnation).unwrap_or(0));
        state.groups.insert(group, (incarnation, Phase::Changing));
        Ok(Identity { group, incarnation, ..self.host })
    }

    /// As [`begin_create`](Self::begin_create), with an incarnation that may be later than the next one.
    pub(crate) fn begin_create_as(
        &self,
        group: GroupId,
        incarnation: Incarnation,
    ) -> Result<Identity, GroupError> {
        let next = self.begin_create(group, true)?;
        if incarnation < next.incarnation {
            self.abandon(group);
            return Err(GroupError::Destroyed(group));
        }
        lock(&self.state).groups.insert(group, (incarnation, Phase::Changing));
        Ok(Identity { incarnation, ..next })
    }

    /// The receiver changes when the host begins to stop, and the host waits until it is dropped. `None` if that has begun.
    pub(crate) fn delay_stop(&self) -> Option<watch::Receiver<()>> {
        let state = lock(&self.state);
        (!state.is_closed).then(|| self.closing.subscribe())
    }

    pub(crate) fn has(&self, group: GroupId) -> bool {
        lock(&self.state).groups.contains_key(&group)
    }

    pub(crate) fn is_stored(&self, group: GroupId) -> bool {
        lock(&self.state).groups.get(&group).is_some_and(|(_, phase)| phase.is_stored())
    }

    /// Begins to change a group that exists. Returns its identity and its phase so far.
    pub(crate) fn begin_change(
        &self,
        group: GroupId,
        permits: impl FnOnce(&Phase) -> bool,
    ) -> Result<(Identity, Phase), GroupError> {
        let mut state = lock(&self.state);
        if state.is_closed {
            return Err(GroupError::HostStopped);
        }
        let (incarnation, phase) =
            state.groups.get_mut(&group).ok_or(GroupError::Unknown(group))?;
        if matches!(phase, Phase::Changing) || !permits(phase) {
            return Err(GroupError::Busy(group));
        }
        let identity = Identity { group, incarnation: *incarnation, ..self.host };
        Ok((identity, std::mem::replace(phase, Phase::Changing)))
    }

    /// Ends a change. Returns false if the host shuts down, and no longer knows the group as running.
    pub(crate) fn end_change(&self, identity: Identity, phase: Phase) -> bool {
        let mut state = lock(&self.state);
        let phase = if state.is_closed { Phase::Stored(None) } else { phase };
        state.tombstones.remove(&identity.group);
        state.groups.insert(identity.group, (identity.incarnation, phase));
        !state.is_closed
    }

    /// A creation has failed before it wrote to the log.
    pub(crate) fn abandon(&self, group: GroupId) {
        lock(&self.state).groups.remove(&group);
    }

    pub(crate) fn on_destroyed(&self, identity: Identity) {
        let mut state = lock(&self.state);
        state.groups.remove(&identity.group);
        state.tombstones.insert(identity.group, identity.incarnation);
    }

    /// Returns the reason if the node that is known to run for this group has stopped.
    pub(crate) fn on_stopped(
        &self,
        group: GroupId,
        reason_of: impl FnOnce(&NodeHandle) -> Option<StopReason>,
    ) -> Option<StopReason> {
        let mut state = lock(&self.state);
        let (_, phase) = state.groups.get_mut(&group)?;
        let reason = reason_of(phase.handle()?)?;
        // The last handle wakes receivers, which may call the host.
        let _running = std::mem::replace(phase, Phase::Stored(Some(describe(&reason))));
        drop(state);
        Some(reason)
    }

    pub(crate) fn handle(&self, group: GroupId) -> Option<NodeHandle> {
        lock(&self.state).groups.get(&group)?.1.handle().cloned()
    }

    pub(crate) fn absence(&self, group: GroupId) -> Absence {
        let state = lock(&self.state);
        if state.groups.contains_key(&group) || state.is_closed || group == HOST_GROUP {
            return Absence::NotRunning;
        }
        state.tombstones.get(&group).map_or(Absence::Unknown, |&last| Absence::Destroyed(last))
    }

    /// At most so many groups after this one, ascending.
    pub(crate) fn after(&self, group: Option<GroupId>, count: usize) -> Vec<(GroupId, Phase)> {
        let from = group.map_or(Bound::Unbounded, Bound::Excluded);
        let state = lock(&self.state);
        let later = state.groups.range((from, Bound::Unbounded)).take(count);
        later.map(|(&group, (_, phase))| (group, phase.clone())).collect()
    }

    pub(crate) fn all(&self) -> Vec<(GroupId, Phase)> {
        self.after(None, usize::MAX)
    }

    pub(crate) fn len(&self) -> usize {
        lock(&self.state).groups.len()
    }

    pub(crate) fn is_stop_delayed(&self) -> bool {
        !self.closing.is_closed()
    }

    pub(crate) fn has_changes(&self) -> bool {
        lock(&self.state).groups.values().any(|(_, phase)| matches!(phase, Phase::Changing))
    }

    /// Refuses all further changes, and returns the groups that run.
    pub(crate) fn close(&self) -> Vec<NodeHandle> {
        let mut state = lock(&self.state);
        state.is_closed = true;
        self.closing.send_replace(());
        let phases = state.groups.values_mut().map(|(_, phase)| phase);
        let running = phases.filter(|phase| phase.handle().is_some());
        running
            .filter_map(|phase| std::mem::replace(phase, Phase::Stored(None)).handle().cloned())
            .collect()
    }
}

impl Phase {
    pub(crate) const fn is_stored(&self) -> bool {
        matches!(self, Self::Stored(_))
    }

    pub(crate) fn is_removed_by(&self, proof: Removal) -> bool {
        self.handle().is_some_and(|handle| handle.history_now().removal == Some(proof))
    }

    pub(crate) const fn handle(&self) -> Option<&NodeHandle> {
        match self {
            Self::Running(handle) => Some(handle),
            Self::Stored(_) | Self::Changing => None,
        }
    }
}

impl State {
    fn incarnations(&self) -> impl Iterator<Item = Incarnation> {
        self.groups.values().map(|it| it.0).chain(self.tombstones.values().copied())
    }

    /// That of the host grows by thousands each millisecond. So a host that has lost its disk gives each group one that it
    /// never had.
    fn incarnation(&self, group: GroupId, host: Identity) -> Incarnation {
        let after =
            |last: &Incarnation| Incarnation(last.get().saturating_add(1)).max(host.incarnation);
        let new = || self.tombstones.get(&group).map_or(host.incarnation, after);
        self.groups.get(&group).map_or_else(new, |&(incarnation, _)| incarnation)
    }
}

/// How far an incarnation is above the host's, unless it is of another disk.
fn distance(host: Identity, incarnation: Incarnation) -> Option<u64> {
    incarnation.get().checked_sub(host.incarnation.get()).filter(|&it| it < INCARNATIONS_OF_A_DISK)
}
