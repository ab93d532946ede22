//! The version of the command rules that each member supports. A member stops at a command of a later one.
//!
//! The members agree on it in the record of the node library. Only a cluster with a member of release 0.1.2 or earlier has no
//! record, and asks.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::future::join_all;
use raft_core::NodeId;
use raft_core::ports::NotSent;
use raft_server_store::etcd_types::etcd::Empty;
use raft_server_store::etcd_types::store::call::Call;
use raft_server_store::etcd_types::store::reply::Reply;
use raft_server_store::{COMMAND_RULES, Version4, Version5, Version6};
use tokio::sync::watch;
use tokio::time::timeout;

use super::peers::Peers;
use super::replica::Replica;

/// The pauses between the questions to the members double from the first to the second.
const PAUSE_MIN: Duration = Duration::from_millis(20);
const PAUSE_MAX: Duration = Duration::from_secs(2);

/// Knows which commands may be proposed.
pub(crate) struct Versions {
    replica: Arc<Replica>,
    peers: Arc<Peers>,
    /// The members that have confirmed that they support commands of version 4.
    with_version4: watch::Sender<Vec<NodeId>>,
    /// Most commands ask for it. An agreement never falls.
    has_version6: AtomicBool,
}

impl Versions {
    pub(super) fn new(replica: &Arc<Replica>, peers: &Arc<Peers>) -> Self {
        Self {
            replica: Arc::clone(replica),
            peers: Arc::clone(peers),
            with_version4: watch::Sender::default(),
            has_version6: AtomicBool::new(false),
        }
    }

    /// `None` if the member does not respond; 0 if it runs release 0.1.0.
    pub(super) async fn version_of(&self, member: NodeId) -> Option<u64> {
        // A witness applies no command.
        let is_witness = self.replica.membership.borrow().membership.is_witness(member);
        if member == self.replica.config.node || is_witness || self.is_version4_agreed() {
            return Some(Version4::VERSION.into());
        }
        let call = self.peers.call(member, Call::Version(Empty {}));
        match timeout(2 * self.replica.election_timeout(), call).await {
            Ok(Ok(Ok(Reply::Version(version)))) => Some(version.into()),
            Ok(Ok(_) | Err(NotSent::Unsupported)) => Some(0),
            Ok(Err(NotSent::Unreachable)) | Err(_) => None,
        }
    }

    /// Whether the members have agreed on version 4, or each has confirmed it in its last answer to this process.
    pub(super) fn all_support_version4(&self) -> bool {
        let (membership, confirmed) =
            (self.replica.membership.borrow(), self.with_version4.borrow());
        membership.membership.members().into_iter().all(|member| confirmed.contains(&member))
            || self.is_version4_agreed()
    }

    pub(super) async fn until_all_support_version4(&self) {
        let mut confirmations = self.with_version4.subscribe();
        while !self.all_support_version4() && confirmations.changed().await.is_ok() {}
    }

    /// Whether the members have agreed on version 5. Nobody is asked: a cluster without the record may return to 0.1.2.
    pub(super) fn is_version5_agreed(&self) -> bool {
        self.is_agreed(Version5::VERSION)
    }

    /// Whether the members have agreed on version 6.
    pub(super) fn is_version6_agreed(&self) -> bool {
        if self.has_version6.load(Ordering::Relaxed) {
            return true;
        }
        let is_agreed = self.is_agreed(Version6::VERSION);
        self.has_version6.fetch_or(is_agreed, Ordering::Relaxed);
        is_agreed
    }

    /// Returns false if the node stops before.
    pub(super) async fn until_version6_is_agreed(&self) -> bool {
        let mut history = self.replica.node.history();
        while !self.is_version6_agreed() {
            if history.changed().await.is_err() {
                return false;
            }
        }
        true
    }

    /// Lets the store keep large values apart once no member can return to a release that would not open it.
    pub(super) async fn permit_store_format(self: Arc<Self>) {
        let mut history = self.replica.node.history();
        while !self.is_version5_agreed() {
            if history.changed().await.is_err() {
                return;
            }
        }
        self.replica.reader.permit_values_apart();
    }

    fn is_version4_agreed(&self) -> bool {
        self.is_agreed(Version4::VERSION)
    }

    fn is_agreed(&self, version: u8) -> bool {
        let agreed = self.replica.node.history_now().agreements.remove(COMMAND_RULES);
        agreed.is_some_and(|it| it.version >= version.into())
    }

    /// Asks in advance, because a command is repeated when a member has just failed. And asks again, because a member
    /// may return to an earlier release. One that does not respond keeps its last answer.
    pub(super) async fn follow_versions(self: Arc<Self>) {
        let mut pause = PAUSE_MIN;
        let mut history = self.replica.node.history();
        while !self.is_version4_agreed() {
            let members: Vec<_> =
                self.replica.membership.borrow().membership.members().into_iter().collect();
            let versions = join_all(members.iter().map(|member| self.version_of(*member))).await;
            self.with_version4.send_modify(|confirmed| {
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
        self.with_version4.send_modify(|_| {});
    }
}
