//! Finds mistakes in a change of the members that would stop the cluster.
//!
//! A membership is in force as soon as it is in the log. If its voters are no quorum, no leader can take it back.
//! Only what a node reports counts as a reason: this machine may not reach every member.

use std::time::Duration;

use futures_util::future::select_ok;
use raft_core::NodeId;
use raft_server_client::{Client, ClientConfig, Error};
use raft_server_operations::overview::{NodeOverview, overview_at};
use raft_server_protocol::program_name::PROGRAM;
use raft_server_protocol::wire::{MemberChange, MemberRole, MembershipMember};
use tokio::time::{sleep, timeout};

/// The pause before a node that knows no leader is asked again.
const PAUSE: Duration = Duration::from_millis(50);
/// How long a new node is asked for its kind. It need not run yet.
const KIND_TIME_MAX: Duration = Duration::from_millis(500);

/// Why the change is probably a mistake, if it is.
pub(super) async fn objection(
    client: &Client,
    config: &ClientConfig,
    change: &MemberChange,
) -> Result<Option<String>, Error> {
    let (MemberChange::Demote { node }
    | MemberChange::Remove { node }
    | MemberChange::Replace { node, .. }) = change
    else {
        return Ok(None);
    };
    let members = led_members(client, config).await?;
    let overview_of = async |member: Option<&MembershipMember>| {
        let member = member?;
        let overview = overview_at(client, member.client_address.as_ref()?).await;
        overview.filter(|overview| overview.node == member.node.get())
    };
    let member = members.iter().find(|member| member.node == *node);
    // The leader checks a lower incarnation itself.
    if let MemberChange::Replace { incarnation, .. } = change
        && member.is_some_and(|member| member.incarnation < Some(*incarnation))
        && let Some(overview) = overview_of(member).await
        && let Some(running) = overview.incarnation.filter(|running| *running != incarnation.get())
    {
        return Ok(Some(format!(
            "node {node} runs as incarnation {running}, not as {incarnation}; `{PROGRAM} status` shows the \
             command for a node that has lost its data"
        )));
    }
    let leader = overview_of(members.iter().find(|it| it.leader)).await;
    Ok(leader.and_then(|leader| lost_quorum(&members, *node, &leader)))
}

/// Refuses a new node that already runs as the other kind. It would stay a learner until it is removed.
pub(super) async fn check_kind(
    client: &Client,
    node: NodeId,
    address: &str,
    is_witness: bool,
) -> Result<(), Error> {
    if let Ok(Ok(status)) = timeout(KIND_TIME_MAX, client.status_of(address)).await
        && status.node == node
        && status.is_witness() != is_witness
    {
        let kind = if is_witness { "a full member: omit" } else { "a witness: add" };
        let reason = format!("node {node} runs as {kind} --witness, or correct its `witnesses`");
        return Err(Error::MembershipNotChanged { reason });
    }
    Ok(())
}

/// Names a member whose release has no witnesses. Such a member would only close the connection.
pub(super) async fn check_releases(client: &Client) -> Result<(), Error> {
    for address in client.members().await?.into_iter().filter_map(|it| it.client_address) {
        if let Some(NodeOverview { node, release, .. }) = overview_at(client, &address).await
            && ["0.1.0", "0.1.1", "0.1.2"].contains(&&*release)
        {
            let reason = format!("node {node} runs {release}, which has no witnesses: upgrade it");
            return Err(Error::MembershipNotChanged { reason });
        }
    }
    Ok(())
}

/// The members, from the first node that knows a leader. One that has lost its data knows no members.
async fn led_members(
    client: &Client,
    config: &ClientConfig,
) -> Result<Vec<MembershipMember>, Error> {
    let is_led = |members: &[MembershipMember]| members.iter().any(|member| member.leader);
    let members = client.membership().await?.members;
    if is_led(&members) {
        return Ok(members);
    }
    let of_endpoint = async |endpoint: &String| loop {
        let members = client.membership_of(endpoint).await?.members;
        if is_led(&members) {
            return Ok(members);
        }
        sleep(PAUSE).await;
    };
    // A client has at least one endpoint.
    let first = select_ok(config.endpoints.iter().map(|endpoint| Box::pin(of_endpoint(endpoint))));
    let no_leader =
        |_| Error::Unavailable { reason: "no leader is known; try again shortly".to_owned() };
    timeout(config.timeout, first).await.map_err(no_leader)?.map(|(members, _)| members)
}

/// Whether the voters that the leader is connected to are no quorum once `leaving` does not vote. A leader of release
/// 0.1.1 does not check that itself.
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
