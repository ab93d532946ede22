//! Refuses a change of the members that would stop the cluster, at either port.
//!
//! A membership is in force as soon as it is in the log. If its voters are no quorum, no leader can take it back.
//! A promotion needs no check here: the leader accepts it only for a learner that has responded recently.

use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use raft_core::ports::NotSent;
use raft_core::{MembershipChange, NodeId};
use raft_server_protocol::wire::QUORUM_AT_RISK;
use raft_server_store::etcd_types::etcd::Empty;
use raft_server_store::etcd_types::store::call::Call;
use tokio::time::{sleep, timeout};

use super::state::Services;

/// How long the voters have to respond, in addition to an election timeout, and the pause between two calls.
const RESPONSE_TIME_MAX: Duration = Duration::from_secs(1);
const PAUSE: Duration = Duration::from_millis(20);

impl Services {
    /// Checks that a quorum of the voters that remain after a change responds to this node now.
    pub(crate) async fn check_quorum_after(&self, change: &MembershipChange) -> Result<(), String> {
        let (MembershipChange::Demote { node }
        | MembershipChange::Remove { node }
        | MembershipChange::Replace { node, .. }) = change
        else {
            return Ok(());
        };
        let voters = || self.0.membership.borrow().membership.voters.clone();
        loop {
            let before = voters();
            let staying: Vec<_> = before.iter().copied().filter(|voter| voter != node).collect();
            // The leader refuses to remove the last voter.
            if before.contains(node) && !staying.is_empty() {
                self.check_quorum_of(staying, *node).await?;
            }
            if voters() == before {
                return Ok(());
            }
        }
    }

    async fn check_quorum_of(
        &self,
        mut silent: Vec<NodeId>,
        leaving: NodeId,
    ) -> Result<(), String> {
        let (voters, needed) = (silent.len(), silent.len() / 2 + 1);
        let mut calls: FuturesUnordered<_> =
            silent.iter().map(|it| self.response_of(*it)).collect();
        let quorum = async {
            while voters - silent.len() < needed
                && let Some(responded) = calls.next().await
            {
                silent.retain(|node| *node != responded);
            }
        };
        if timeout(RESPONSE_TIME_MAX + self.election_timeout(), quorum).await.is_ok() {
            return Ok(());
        }
        let silent: Vec<_> = silent.iter().map(|node| format!("node {node}")).collect();
        Err(format!(
            "without the vote of node {leaving} {QUORUM_AT_RISK}: it needs {needed} of the other {voters} voters, \
             and node {} gets no response from {}; repair or remove that first",
            self.0.config.node,
            silent.join(" and ")
        ))
    }

    /// Returns once a member has responded.
    async fn response_of(&self, member: NodeId) -> NodeId {
        if member == self.0.config.node {
            return member;
        }
        loop {
            let call = self.0.peers.call(member, Call::Version(Empty {}));
            match timeout(RESPONSE_TIME_MAX / 2, call).await {
                // A node of release 0.1.0 takes no calls, but it is connected.
                Ok(Ok(_) | Err(NotSent::Unsupported)) => return member,
                Ok(Err(NotSent::Unreachable)) | Err(_) => sleep(PAUSE).await,
            }
        }
    }
}
