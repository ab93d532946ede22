//! What a member does while the corruption check has named it: it serves no client, and does not lead.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use raft_core::{MembershipChange, NodeId, Priority};
use raft_server_store::KvReader;
use raft_server_store::etcd_types::Error;
use tokio::time::sleep;

use super::Corruption;

/// The name by which log filters select this file.
const TARGET: &str = "raft_server::kv::services::corruption";

/// How often a member that is named looks whether it leads, and whether it is still named.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// What the corruption check has found that concerns a member, and what to do.
pub(crate) fn state_problem(reader: &KvReader, node: NodeId) -> Option<String> {
    let (differs, is_undecided) = reader.tables(|it| (it.differs(node.get()), it.differs(0)));
    let undecided = "alarm CORRUPT: the stores of the voters differ, and no majority agrees, so that writes are \
                     refused: remove the members that are wrong, then run `etcdctl alarm disarm`";
    differs.then(|| text(node)).or_else(|| is_undecided.then(|| undecided.to_owned()))
}

impl Corruption {
    /// Fails if this member is named. Waits for the check at the start before.
    pub(crate) async fn check_state(&self) -> Result<(), Error> {
        if self.readiness.is_checking_at_start() {
            Box::pin(self.readiness.until_replayed()).await?;
        }
        if self.differs() { Err(self.refusal_for_state()) } else { Ok(()) }
    }

    /// Waits until this member is named, and returns the error with which its streams end.
    pub(crate) async fn until_state_differs(&self) -> Error {
        // The sender exists as long as the services.
        let _ = self.is_named.subscribe().wait_for(|it| *it).await;
        self.refusal_for_state()
    }

    pub(crate) async fn follow_own_alarm(self: Arc<Self>) {
        loop {
            self.replica.until_in_tables(|| self.differs()).await;
            self.is_named.send_replace(true);
            tracing::error!(target: TARGET, "{}", text(self.config.node));
            while self.differs() {
                if self.replica.leads() {
                    self.give_up_leadership().await;
                }
                sleep(POLL_INTERVAL).await;
            }
            self.is_named.send_replace(false);
            tracing::info!(target: TARGET, "the alarm CORRUPT is disarmed: this member serves clients again");
        }
    }

    fn differs(&self) -> bool {
        self.reader.tables(|tables| tables.differs(self.config.node.get()))
    }

    /// Not etcd's error: with its code and text, clients do not turn to another member.
    fn refusal_for_state(&self) -> Error {
        Error::unavailable(&text(self.config.node))
    }

    /// A leader would send its store to others in snapshots. It leads on until a voter that is not named has caught up.
    async fn give_up_leadership(&self) {
        let (node, raft) = (self.config.node, self.node.status().await.raft);
        let named: BTreeSet<_> = self.reader.tables(|it| it.differing().map(NodeId).collect());
        let voters = raft.membership.full_voters().filter(|it| !named.contains(it));
        let matched = voters.filter_map(|it| Some((raft.progress.get(&it)?.match_index, it)));
        let Some((_, to)) = matched.max().filter(|it| it.0 >= raft.commit_index) else { return };
        if raft.membership.priority(node) > raft.membership.priority(to) {
            // The next leader would give way to it.
            let change = MembershipChange::SetPriority { node, priority: Priority(0) };
            if self.node.change_membership(change, None).await.is_ok() {
                tracing::warn!(target: TARGET, "this member has priority 0 from now on, so that it does not lead");
            }
        }
        if let Err(error) = self.node.transfer_leadership(Some(to)).await {
            tracing::warn!(target: TARGET, %error, "this member has the alarm CORRUPT, and still leads");
            // A transfer holds up the writes.
            sleep(self.replica.election_timeout()).await;
        }
    }
}

fn text(node: NodeId) -> String {
    format!(
        "alarm CORRUPT: the store of node {node} is damaged or differs from that of the majority, so it serves no \
         client: replace the member, then run `etcdctl alarm disarm`"
    )
}
