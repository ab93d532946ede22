//! Finds mistakes in a change of the members that would stop the cluster.
//!
//! A membership is in force as soon as it is in the log. If its voters are no quorum, no leader can take it back.
//! Only what a node reports counts as a reason: this machine may not reach every member.

use raft_core::NodeId;
use raft_server::kv::client::{Client, Error};
use raft_server::kv::protocol::{MemberChange, MemberRole, MembershipMember};

use crate::overview::{NodeOverview, overview_at};

/// Why the change is probably a mistake, if it is.
pub(super) async fn objection(
    client: &Client,
    change: &MemberChange,
) -> Result<Option<String>, Error> {
    let (MemberChange::Demote { node }
    | MemberChange::Remove { node }
    | MemberChange::Replace { node, .. }) = change
    else {
        return Ok(None);
    };
    let members = client.membership().await?.members;
    let overview_of = async |member: Option<&MembershipMember>| {
        let member = member?;
        let overview = overview_at(client, member.client_address.as_ref()?).await;
        overview.filter(|overview| overview.node == member.node.get())
    };
    let member = members.iter().find(|member| member.node == *node);
    // The leader refuses an earlier incarnation.
    if let MemberChange::Replace { incarnation, .. } = change
        && member.is_some_and(|member| member.incarnation < Some(*incarnation))
        && let Some(overview) = overview_of(member).await
        && let Some(running) = overview.incarnation.filter(|running| *running != incarnation.get())
    {
        return Ok(Some(format!(
            "node {node} runs as incarnation {running}, not as {incarnation}; `raft-server status` shows the \
             command for a node that has lost its data"
        )));
    }
    let leader = overview_of(members.iter().find(|it| it.leader)).await;
    Ok(leader.and_then(|leader| lost_quorum(&members, *node, &leader)))
}

/// Whether the voters that the leader is connected to are no quorum once `leaving` does not vote.
fn lost_quorum(
    members: &[MembershipMember],
    leaving: NodeId,
    leader: &NodeOverview,
) -> Option<String> {
    let voters = members.iter().filter(|it| it.role == MemberRole::Voter).map(|it| it.node);
    let (left, staying): (Vec<_>, Vec<_>) = voters.partition(|node| *node == leaving);
    let is_lost = |node: &&NodeId| {
        leader.followers.iter().any(|it| it.node == node.get() && it.is_disconnected)
    };
    let lost: Vec<_> = staying.iter().filter(is_lost).map(|node| format!("node {node}")).collect();
    let (reached, needed) = (staying.len() - lost.len(), staying.len() / 2 + 1);
    (!left.is_empty() && !lost.is_empty() && reached < needed).then(|| {
        format!(
            "without the vote of node {leaving} the cluster would stop: it needs {needed} of the other {} voters, \
             and the leader has no connection to {}; repair or remove that first",
            staying.len(),
            lost.join(" and ")
        )
    })
}
