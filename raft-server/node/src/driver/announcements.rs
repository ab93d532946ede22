//! When a leader sends its commit index in a message of its own.
//!
//! Every append carries the commit index. An announcement costs a message to each follower and a response, as much as
//! the append of a small write. So the leader predicts from the last commits whether an append follows. If so, it waits
//! briefly for that append. Otherwise it announces the commit in the same cycle, without a timer.

use std::mem;
use std::time::Duration;

use raft_core::{Body, LogIndex, Message, Node, NodeId, RoleKind, Timestamp};

/// An append within this time follows a commit. The runtime rounds a timer up to its next millisecond.
const DELAY: Duration = Duration::from_micros(750);
/// The range of [`Prediction::required`].
const REQUIRED_MIN: u32 = 4;
const REQUIRED_MAX: u32 = 256;

/// What the followers of a leader know to be committed.
#[derive(Debug, Default)]
pub(super) struct Announcements {
    /// The commit index that each follower takes from the last append to it.
    told: Vec<(NodeId, LogIndex)>,
    /// The last entry at the end of the previous cycle.
    last: LogIndex,
    prediction: Prediction,
    /// Until when an announcement waits for an append.
    deadline: Option<Timestamp>,
}

/// Whether an append will follow a commit.
#[derive(Debug)]
struct Prediction {
    /// The time of the last commit, until the next append.
    committed_at: Option<Timestamp>,
    /// How many commits in a row an append has followed.
    followed: u32,
    /// After so many the leader expects another append.
    required: u32,
}

impl Announcements {
    pub(super) const fn deadline(&self) -> Option<Timestamp> {
        self.deadline
    }

    /// The core sends a message that keeps its order.
    pub(super) fn on_send(&mut self, message: &Message) {
        if let Body::AppendEntries(append) = message.body() {
            self.tell(message.to, append.commit.min(append.slice.last_index()));
        }
    }

    /// Ends a cycle. Returns the followers that get an announcement now. A leader that `is_busy` expects an append.
    pub(super) fn take_due(&mut self, core: &Node, now: Timestamp, is_busy: bool) -> Vec<NodeId> {
        if core.role() != RoleKind::Leader {
            *self = Self::default();
            return Vec::new();
        }
        let last = core.last_log().index;
        if mem::replace(&mut self.last, last) != last {
            self.prediction.on_append(now);
        }
        if self.uninformed(core).next().is_none() {
            self.deadline = None;
            return Vec::new();
        }
        match self.deadline {
            None => {
                self.prediction.committed_at = Some(now);
                let waits = is_busy || self.prediction.expects_append();
                self.deadline = waits.then(|| now.after(DELAY));
            }
            Some(deadline) if deadline <= now => {
                self.prediction.on_waited_in_vain();
                self.deadline = None;
            }
            Some(_) => {}
        }
        if self.deadline.is_some() {
            return Vec::new();
        }
        let due = self.uninformed(core).collect();
        // Also if the host drops the announcement. This forgets former members too.
        self.told.clear();
        self.told.extend(core.announceable_commits());
        due
    }

    fn uninformed(&self, core: &Node) -> impl Iterator<Item = NodeId> {
        core.announceable_commits().filter_map(|(follower, commit)| {
            let knows = self.told.iter().any(|&(node, told)| node == follower && told >= commit);
            (!knows).then_some(follower)
        })
    }

    fn tell(&mut self, follower: NodeId, commit: LogIndex) {
        match self.told.iter_mut().find(|(node, _)| *node == follower) {
            Some((_, told)) => *told = commit,
            None => self.told.push((follower, commit)),
        }
    }
}

impl Default for Prediction {
    fn default() -> Self {
        Self { committed_at: None, followed: 0, required: REQUIRED_MIN }
    }
}

impl Prediction {
    const fn expects_append(&self) -> bool {
        self.followed >= self.required
    }

    fn on_append(&mut self, now: Timestamp) {
        if let Some(committed_at) = self.committed_at.take() {
            let follows = now.since(committed_at) <= DELAY;
            self.followed = if follows { self.followed.saturating_add(1) } else { 0 };
        }
    }

    /// If already the first wait fails, the writer may itself wait for a follower. Such attempts become rare.
    fn on_waited_in_vain(&mut self) {
        let was_first = mem::take(&mut self.followed) == self.required;
        self.required = if was_first { REQUIRED_MAX.min(4 * self.required) } else { REQUIRED_MIN };
        self.committed_at = None;
    }
}
