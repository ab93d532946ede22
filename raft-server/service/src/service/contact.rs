//! Whether this node has a leader. Without one it may be cut off from the others, and its clients must go on to
//! another member: their watches would stay silent, and their leases would expire.

use std::time::Duration;

use tokio::time::{sleep, timeout};

use super::state::Services;

impl Services {
    /// Whether this node leads, or has heard from its leader recently.
    pub(crate) fn has_leader(&self) -> bool {
        self.0.node.leadership().leader.is_some() && !*self.0.is_leader_silent.borrow()
    }

    /// Returns once this node has had no leader for this long.
    pub(crate) async fn without_leader(&self, time: Duration) {
        loop {
            self.until_leader_is(false).await;
            if time.is_zero() || timeout(time, self.until_leader_is(true)).await.is_err() {
                return;
            }
        }
    }

    /// A node that does not campaign, such as a learner, names a failed leader until there is another.
    pub(super) async fn follow_contact(self) {
        loop {
            let names_leader = self.0.node.status().await.raft.leader.is_some();
            let is_silent = names_leader && self.0.node.leader_in_contact().is_none();
            self.0
                .is_leader_silent
                .send_if_modified(|it| std::mem::replace(it, is_silent) != is_silent);
            sleep(self.election_timeout() / if is_silent { 10 } else { 1 }).await;
        }
    }

    async fn until_leader_is(&self, is_present: bool) {
        let mut leadership = self.0.node.subscribe();
        let mut is_silent = self.0.is_leader_silent.subscribe();
        while self.has_leader() != is_present {
            tokio::select! {
                biased;
                Ok(()) = leadership.changed() => {}
                // The sender exists as long as the services.
                _ = is_silent.changed() => {}
            }
        }
    }
}
