//! Messages for groups that a host does not have.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};

use raft_core::{Body, GroupId, Message, NodeId};

use raft_server_node::hosted::Occasion;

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
}

pub(crate) type UnknownGroupCallback = Arc<dyn Fn(UnknownGroup) + Send + Sync>;

/// Reports each group at most twice in an election timeout: for its leader, and for others.
pub(crate) struct UnknownGroups {
    registry: Arc<Registry>,
    pub(crate) callback: Mutex<Option<UnknownGroupCallback>>,
    reported: Mutex<BTreeSet<(GroupId, bool)>>,
    /// The groups for which leaders have sent in the last election timeout.
    with_leaders: Mutex<BTreeSet<GroupId>>,
}

impl UnknownGroups {
    pub(crate) fn new(registry: Arc<Registry>) -> Self {
        Self {
            registry,
            callback: Mutex::default(),
            reported: Mutex::default(),
            with_leaders: Mutex::default(),
        }
    }

    pub(crate) fn on_election_timeout(&self) {
        let reported = std::mem::take(&mut *lock(&self.reported));
        let led = reported
            .into_iter()
            .filter_map(|(group, is_from_leader)| is_from_leader.then_some(group));
        *lock(&self.with_leaders) = led.collect();
    }

    pub(crate) fn with_leaders(&self) -> usize {
        lock(&self.with_leaders).len()
    }

    /// Whether a leader has lately sent for this group.
    pub(crate) fn has_leader(&self, group: GroupId) -> bool {
        let is_reported = lock(&self.reported).contains(&(group, true));
        is_reported || lock(&self.with_leaders).contains(&group)
    }

    pub(super) fn on_message(&self, message: &Message) {
        let Message { group, from, to_incarnation, .. } = *message;
        let was_destroyed = match self.registry.absence(group) {
            Absence::NotRunning => return,
            Absence::Destroyed(last) if to_incarnation.is_some_and(|to| to <= last) => return,
            Absence::Destroyed(_) => true,
            Absence::Unknown => false,
        };
        let is_from_leader = match Occasion::of(message) {
            Some(Occasion::Other) => return,
            Some(occasion) => occasion == Occasion::Leading,
            None => matches!(message.body(), Body::AppendEntries(_) | Body::InstallSnapshot(_)),
        };
        let is_new = {
            let mut reported = lock(&self.reported);
            reported.len() < REPORTS_MAX && reported.insert((group, is_from_leader))
        };
        let Some(callback) = lock(&self.callback).clone() else { return };
        let unknown = UnknownGroup { group, from, is_from_leader, was_destroyed };
        if is_new && let Err(panic) = catch_panic(|| callback(unknown)) {
            tracing::error!(target: TARGET, %group, panic, "the callback for unknown groups has panicked");
        }
    }
}
