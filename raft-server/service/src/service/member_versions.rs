//! The version of the command rules that each member supports. A member stops at a command of a later one.
//!
//! The members agree on it in the record of the node library. Only a cluster with a member of release 0.1.2 or earlier has no
//! record, and asks.

use std::time::Duration;

use futures_util::future::join_all;
use raft_core::NodeId;
use raft_core::ports::NotSent;
use raft_server_store::etcd_types::etcd::Empty;
use raft_server_store::etcd_types::store::call::Call;
use raft_server_store::etcd_types::store::reply::Reply;
use raft_server_store::{COMMAND_RULES, Version4, Version5};
use tokio::time::timeout;

use super::state::Services;

/// The pauses between the questions to the members double from the first to the second.
const PAUSE_MIN: Duration = Duration::from_millis(20);
const PAUSE_MAX: Duration = Duration::from_secs(2);

impl Services {
    /// `None` if the member does not respond; 0 if it runs release 0.1.0.
    pub(super) async fn version_of(&self, member: NodeId) -> Option<u64> {
        if member == self.0.config.node || self.is_version4_agreed() {
            return Some(Version4::VERSION.into());
        }
        let call = self.0.peers.call(member, Call::Version(Empty {}));
        match timeout(2 * self.election_timeout(), call).await {
            Ok(Ok(Ok(Reply::Version(version)))) => Some(version.into()),
            Ok(Ok(_) | Err(NotSent::Unsupported)) => Some(0),
            Ok(Err(NotSent::Unreachable)) | Err(_) => None,
        }
    }

    /// Whether the members have agreed on version 4, or each has confirmed it in its last answer to this process.
    pub(super) fn all_support_version4(&self) -> bool {
        let (membership, confirmed) = (self.0.membership.borrow(), self.0.with_version4.borrow());
        membership.membership.members().into_iter().all(|member| confirmed.contains(&member))
            || self.is_version4_agreed()
    }

    /// Whether the members have agreed on version 5. Nobody is asked: a cluster without the record may return to 0.1.2.
    pub(super) fn is_version5_agreed(&self) -> bool {
        self.is_agreed(Version5::VERSION)
    }

    fn is_version4_agreed(&self) -> bool {
        self.is_agreed(Version4::VERSION)
    }

    fn is_agreed(&self, version: u8) -> bool {
        let agreed = self.0.node.history_now().agreements.remove(COMMAND_RULES);
        agreed.is_some_and(|it| it.version >= version.into())
    }

    /// Asks in advance, because a command is repeated when a member has just failed. And asks again, because a member
    /// may return to an earlier release. One that does not respond keeps its last answer.
    pub(super) async fn follow_versions(self) {
        let mut pause = PAUSE_MIN;
        let mut history = self.0.node.history();
        while !self.is_version4_agreed() {
            let members: Vec<_> =
                self.0.membership.borrow().membership.members().into_iter().collect();
            let versions = join_all(members.iter().map(|member| self.version_of(*member))).await;
            self.0.with_version4.send_modify(|confirmed| {
                let supports = |(member, version): (NodeId, Option<u64>)| {
                    let is_confirmed = version.map(|it| it >= Version4::VERSION.into());
                    is_confirmed.unwrap_or_else(|| confirmed.contains(&member)).then_some(member)
                };
                *confirmed = members.into_iter().zip(versions).filter_map(supports).collect();
            });
            pause = if self.all_support_version4() { PAUSE_MAX } else { PAUSE_MAX.min(2 * pause) };
            // A node that has stopped has no further history.
            if let Ok(Err(_)) = timeout(pause, history.changed()).await {
                return;
            }
        }
        self.0.with_version4.send_modify(|_| {});
    }
}
