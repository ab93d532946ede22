//! Messages for groups that a host does not have.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, Weak};

use raft_core::{Body, GroupId, Incarnation, LogIndex, Message, NodeId};

use raft_server_node::hosted::Occasion;
use tokio::sync::OnceCell;

use super::shard_port::ShardPort;
use crate::registry::{Absence, Registry};
use crate::threads::catch_panic;
use crate::unpoisoned::lock;

/// The name by which log filters select this file.
const TARGET: &str = "raft_server::groups::unknown_groups";

/// The reports in one election timeout. The senders of the others repeat their messages.
const REPORTS_MAX: usize = 4_096;

/// A message has arrived for a group that this host does not have. It is dropped: no message creates a group.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct UnknownGroup {
    /// The group.
    pub group: GroupId,
    /// The sender, a host that is admitted.
    pub from: NodeId,
    /// Whether it leads the group, and has this host as a member. Otherwise it may be a founder that was quicker.
    pub is_from_leader: bool,
    /// Whether this host has destroyed a member of the group. Messages that name that member are not reported.
    pub was_destroyed: bool,
    /// Whether the leader expects a [witness](crate::GroupHost::create_witness) on this host.
    pub is_witness: bool,
}

/// A member that a leader expects on this host. The leader sends it nothing while the group is idle.
#[derive(Clone, Copy, Debug)]
pub(crate) struct AbsentMember {
    pub(super) group: GroupId,
    pub(super) leader: NodeId,
    pub(super) incarnation: Option<Incarnation>,
    pub(super) is_witness: bool,
}

pub(crate) type UnknownGroupCallback = Arc<dyn Fn(UnknownGroup) + Send + Sync>;

/// Reports each group at most twice in an election timeout: for its leader, and for others.
pub(crate) struct UnknownGroups {
    registry: Arc<Registry>,
    pub(crate) shards: OnceCell<Weak<dyn ShardPort>>,
    pub(crate) callback: Mutex<Option<UnknownGroupCallback>>,
    /// Each with its sender.
    reported: Mutex<BTreeMap<(GroupId, bool), NodeId>>,
    /// The groups for which leaders have sent in the last election timeout.
    with_leaders: Mutex<BTreeMap<GroupId, NodeId>>,
}

impl UnknownGroups {
    pub(crate) fn new(registry: Arc<Registry>) -> Self {
        Self {
            registry,
            shards: OnceCell::new(),
            callback: Mutex::default(),
            reported: Mutex::default(),
            with_leaders: Mutex::default(),
        }
    }

    pub(crate) fn shard_port(&self) -> Option<Arc<dyn ShardPort>> {
        self.shards.get()?.upgrade()
    }

    /// The applied index of a group that runs here, unless it is a shard.
    pub(super) fn applied_by_ordinary(&self, group: GroupId) -> Option<LogIndex> {
        // A shard is in its table for longer than it runs, and may begin or end between these calls.
        let is_shard = || self.shard_port().is_some_and(|it| it.has(group));
        if is_shard() {
            return None;
        }
        self.registry.handle(group).filter(|_| !is_shard()).map(|it| it.applied_index())
    }

    pub(crate) fn on_election_timeout(&self, absent: Vec<AbsentMember>) {
        if let Some(shards) = self.shard_port() {
            absent.iter().for_each(|it| shards.on_unknown_group(it.group, it.leader, true));
        }

        let reported = std::mem::take(&mut *lock(&self.reported));
        let led = reported
            .into_iter()
            .filter_map(|((group, is_from_leader), from)| is_from_leader.then_some((group, from)));
        let mut led: BTreeMap<_, _> = led.collect();
        let unreported = absent.into_iter().filter_map(
            |AbsentMember { group, leader, incarnation, is_witness }| {
                let was_destroyed = self.was_destroyed(group, incarnation)?;
                led.insert(group, leader).is_none().then_some(UnknownGroup {
                    group,
                    from: leader,
                    is_from_leader: true,
                    was_destroyed,
                    is_witness,
                })
            },
        );
        let unreported: Vec<_> = unreported.collect();
        *lock(&self.with_leaders) = led;
        unreported.into_iter().for_each(|unknown| self.report(unknown));
    }

    /// How many groups with leaders the embedder is told to join.
    pub(crate) fn to_join(&self, is_draining: bool) -> usize {
        let led = lock(&self.with_leaders).clone();
        let has_left = |group| is_draining && self.was_destroyed(group, None) == Some(true);
        led.into_iter()
            .filter(|&(group, from)| !self.may_be_shard(group, from) && !has_left(group))
            .count()
    }

    /// Whether a leader has lately sent for this group.
    pub(crate) fn has_leader(&self, group: GroupId) -> bool {
        let is_reported = lock(&self.reported).contains_key(&(group, true));
        is_reported || lock(&self.with_leaders).contains_key(&group)
    }

    pub(super) fn on_message(&self, message: &Message) {
        let Message { group, from, to_incarnation, .. } = *message;
        let occasion = Occasion::of(message);
        let is_from_leader = match occasion {
            Some(occasion) => matches!(occasion, Occasion::Leading | Occasion::LeadingWitness),
            None => matches!(message.body(), Body::AppendEntries(_) | Body::InstallSnapshot(_)),
        };
        self.shard_port().inspect(|it| it.on_unknown_group(group, from, is_from_leader));
        let Some(was_destroyed) = self.was_destroyed(group, to_incarnation) else { return };
        if occasion == Some(Occasion::Other) {
            return;
        }
        let is_new = {
            let mut reported = lock(&self.reported);
            reported.len() < REPORTS_MAX && reported.insert((group, is_from_leader), from).is_none()
        };
        if is_new {
            let is_witness = occasion == Some(Occasion::LeadingWitness);
            self.report(UnknownGroup { group, from, is_from_leader, was_destroyed, is_witness });
        }
    }

    /// `None` if this member is not reported.
    fn was_destroyed(&self, group: GroupId, incarnation: Option<Incarnation>) -> Option<bool> {
        match self.registry.absence(group) {
            Absence::NotRunning => None,
            Absence::Destroyed(last) => incarnation.is_none_or(|it| it > last).then_some(true),
            Absence::Unknown => Some(false),
        }
    }

    fn may_be_shard(&self, group: GroupId, peer: NodeId) -> bool {
        self.shard_port().is_some_and(|it| !it.is_ordinary(group, peer))
    }

    fn report(&self, unknown: UnknownGroup) {
        let (Some(callback), group) = (lock(&self.callback).clone(), unknown.group) else { return };
        // A shard could not start beside a member that the embedder has joined under its id.
        if self.may_be_shard(group, unknown.from) {
            return;
        }
        if let Err(panic) = catch_panic(|| callback(unknown)) {
            tracing::error!(target: TARGET, %group, panic, "the callback for unknown groups has panicked");
        }
    }
}
