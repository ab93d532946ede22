//! What the schedules of all groups share.

use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use raft_core::GroupId;

use super::announcements::AnnouncementRate;
use super::budget::Budget;
use super::elections::{Elections, Urgency};
use crate::connections::Watcher;
use crate::limits::HostLimits;
use crate::log::Space;
use crate::unpoisoned::lock;

/// The places for elections, the watch and the budget of a host.
pub(crate) struct Scheduler {
    pub(crate) watcher: Arc<Watcher>,
    pub(crate) budget: Budget,
    /// The number of groups that the host leads.
    pub(crate) leading: AtomicU64,
    /// Whether the disk has less free space than its reserve.
    pub(crate) is_low_on_space: AtomicBool,
    pub(crate) space: Arc<Space>,
    /// Whether the host leaves all leaderships to other hosts.
    pub(crate) is_draining: AtomicBool,
    /// How long after its last request a group falls asleep; `None` if none does.
    pub(super) sleep_after: Option<Duration>,
    pub(super) announcements: AnnouncementRate,
    elections: Mutex<Elections>,
}

impl Scheduler {
    pub(crate) fn new(
        watcher: Arc<Watcher>,
        limits: &HostLimits,
        sleep_after: Option<Duration>,
        recording_bytes_max: Option<usize>,
    ) -> Self {
        Self {
            watcher,
            budget: Budget::new(limits.entry_bytes_max, recording_bytes_max),
            leading: AtomicU64::new(0),
            is_low_on_space: AtomicBool::new(false),
            space: Arc::default(),
            is_draining: AtomicBool::new(false),
            sleep_after,
            announcements: AnnouncementRate::default(),
            elections: Mutex::new(Elections::new(limits.elections_max)),
        }
    }

    /// How many groups campaign, and how many wait for that.
    pub(crate) fn election_counts(&self) -> (usize, usize) {
        lock(&self.elections).counts()
    }

    /// How many groups wait to campaign, and can reach a quorum.
    pub(crate) fn hopeful_queued(&self) -> usize {
        lock(&self.elections).hopeful_queued()
    }

    /// Returns whether the group may campaign. Otherwise its driver runs a cycle when it may.
    pub(super) fn request_election(&self, group: GroupId, urgency: Urgency) -> bool {
        lock(&self.elections).request(group, urgency)
    }

    pub(super) fn end_election(&self, group: GroupId) {
        let next = lock(&self.elections).leave(group);
        if let Some(slot) = next.and_then(|next| self.watcher.slots.get(next)) {
            slot.ring();
        }
    }
}
