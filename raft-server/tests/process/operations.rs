//! Changes of the membership and the leadership of a cluster of processes.

use raft_core::{LogIndex, NodeId};
use raft_server::kv::client::{Client, Error};
use raft_server::kv::protocol::{MemberChange, MemberRole, MembershipReport};

use super::cluster::Cluster;
use super::http::json_from;
use super::poll::{TIME_MAX, until, until_equal, until_true, until_within};
use crate::runtime::block_on;

/// Waits until the membership, as a node reports it, fulfils a condition.
pub(super) async fn until_membership(
    client: &Client,
    wanted: impl Fn(&MembershipReport) -> bool,
) -> MembershipReport {
    let request = async || client.membership().await.ok().filter(&wanted);
    until(request, || "the membership does not become as expected".to_owned()).await
}

/// Waits until the incarnation of every member is pinned.
pub(crate) async fn until_pinned(client: &Client) {
    let is_pinned = |report: &MembershipReport| {
        report.is_final && report.members.iter().all(|member| member.incarnation.is_some())
    };
    until_membership(client, is_pinned).await;
}

/// As [`until_pinned`], for a thread without a runtime. Returns the leader.
pub(super) fn pinned_leader(cluster: &Cluster) -> u64 {
    block_on(until_pinned(&cluster.client()));
    cluster.elected()
}

/// Raises the election timeout of all nodes, so that a busy machine causes no election and fails no transfer. In the
/// configurations it would delay the first election too.
pub(super) fn prevent_elections(cluster: &Cluster) {
    set_election_timeout(cluster, "5s");
}

/// Returns when every node uses it.
pub(crate) fn set_election_timeout(cluster: &Cluster, timeout: &str) {
    block_on(until_pinned(&cluster.client()));
    let setting = format!("election_timeout={timeout}");
    until_equal(|| cluster.run(&["settings", "set", &setting]).code, &Some(0));
    for node in cluster.ids() {
        let settings = || json_from(cluster, node, "/v1/status")["settings"].clone();
        until_true(
            || settings()["election_timeout"]["cluster"].is_string(),
            || format!("node {node} keeps its election timeout: {}", settings()),
        );
    }
}

/// Replaces the data directory of a member by a new one, of a node that runs on it.
pub(super) async fn replace(cluster: &Cluster, client: &Client, node: u64) {
    let identity = async || cluster.try_identity(node);
    let failure = || format!("node {node} creates no data directory: {}", cluster.log(node));
    let incarnation = until(identity, failure).await.incarnation;
    let node = NodeId(node);
    change(client, MemberChange::Replace { node, incarnation }).await;
    promote(client, node.get()).await;
}

/// Transfers the leadership. An attempt fails if its target needs longer than an election timeout.
pub(super) async fn transfer(client: &Client, target: Option<NodeId>) {
    let attempt = async || client.transfer(target).await.ok();
    until(attempt, || "the leadership is not transferred".to_owned()).await;
}

/// Makes a learner a voter once it has caught up.
pub(super) async fn promote(client: &Client, node: u64) {
    change(client, MemberChange::Promote { node: NodeId(node) }).await;
    let is_voter = |report: &MembershipReport| {
        let found = report.members.iter().find(|member| member.node == NodeId(node));
        report.is_final && found.is_some_and(|member| member.role == MemberRole::Voter)
    };
    until_membership(client, is_voter).await;
}

/// Makes a change, again if its outcome is unknown or the learner lags. A repeated change that was
/// made before is refused, which is a success.
pub(super) async fn change(client: &Client, change: MemberChange) {
    let mut repeated = false;
    let attempt = async || -> Option<LogIndex> {
        match client.change_membership(change.clone(), None).await {
            Ok(version) => Some(version),
            Err(Error::MembershipNotChanged { .. }) if repeated => Some(LogIndex::ZERO),
            Err(Error::Unknown { .. }) => {
                repeated = true;
                None
            }
            Err(Error::Lagging { .. } | Error::Unavailable { .. } | Error::Busy { .. }) => None,
            Err(error) => panic!("{change:?}: {error}"),
        }
    };
    // A learner that receives the whole log under load catches up slowly.
    until_within(TIME_MAX, attempt, || format!("{change:?} is not made")).await;
}
