//! Requests to each node of the cluster.

use std::collections::BTreeSet;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use raft_core::NodeId;
use raft_server_client::Error;
use raft_server_protocol::wire::MembershipReport;

use super::admin::Admin;
use super::outcome::failure_at;

/// The response of each node, or why there is none, with its address.
pub type Responses<T> = Vec<(String, Result<T, String>)>;

/// Sends a request to each node at the same time: to those that the command line names, or else to the
/// endpoints of the client file and to every further member.
pub(super) async fn at_each_node<T>(
    admin: &Admin,
    request: impl AsyncFn(&str) -> Result<T, Error>,
) -> Responses<T> {
    survey(admin, request).await.0
}

/// As [`at_each_node`]. Also returns whether a node has responded, if only with a refusal.
pub(super) async fn survey<T>(
    admin: &Admin,
    request: impl AsyncFn(&str) -> Result<T, Error>,
) -> (Responses<T>, bool) {
    let send = |address: String| request_from(admin, address, &request);
    let mut known: BTreeSet<String> = admin.endpoints.iter().cloned().collect();
    let mut pending: FuturesUnordered<_> = known.iter().cloned().map(&send).collect();
    let (mut nodes, mut has_response) = (Vec::new(), false);
    while let Some((node, has_responded)) = pending.next().await {
        has_response |= has_responded;
        if !admin.names_nodes {
            let members = node.membership.iter().flat_map(|report| &report.members);
            for address in members.filter_map(|member| member.client_address.clone()) {
                if known.insert(address.clone()) {
                    pending.push(send(address));
                }
            }
        }
        nodes.push(node);
    }
    (in_order(&admin.endpoints, nodes), has_response)
}

/// What is known of a node.
#[derive(Clone, Debug)]
pub(super) struct Node<T> {
    pub(super) address: String,
    pub(super) id: Option<NodeId>,
    pub(super) membership: Option<MembershipReport>,
    pub(super) response: Result<T, String>,
}

async fn request_from<T>(
    admin: &Admin,
    address: String,
    request: &impl AsyncFn(&str) -> Result<T, Error>,
) -> (Node<T>, bool) {
    let failed = |error| Err(failure_at(&address, &error));
    match admin.status_of(&address).await {
        Ok(status) => {
            let membership = admin.membership_of(&address).await.ok();
            let response = request(&address).await.or_else(failed);
            (Node { id: Some(status.node), membership, response, address }, true)
        }
        Err(error) => {
            let is_refusal = matches!(error, Error::Invalid { .. } | Error::Refused(_));
            (Node { id: None, membership: None, response: failed(error), address }, is_refusal)
        }
    }
}

/// The endpoints in their order, then the other members of the newest membership in theirs. A node that has
/// responded under several names is there once.
pub(super) fn in_order<T>(endpoints: &[String], mut nodes: Vec<Node<T>>) -> Responses<T> {
    let newest = nodes.iter().filter_map(|node| node.membership.as_ref());
    let newest = newest.max_by_key(|report| report.version);
    let members: Vec<(String, NodeId)> = newest.map_or_else(Vec::new, |report| {
        let known = report.members.iter();
        known.filter_map(|member| Some((member.client_address.clone()?, member.node))).collect()
    });
    let others = members.iter().map(|(address, _)| address);
    let order: Vec<&String> = endpoints.iter().chain(others).collect();
    let mut responses = Vec::new();
    let mut seen = BTreeSet::new();
    for address in order {
        let Some(at) = nodes.iter().position(|node| node.address == *address) else { continue };
        let node = nodes.swap_remove(at);
        let by_address = members.iter().find(|(member, _)| member == address).map(|(_, id)| *id);
        let id = node.id.or(by_address);
        if id.is_none_or(|id| seen.insert(id)) || endpoints.contains(address) {
            responses.push((node.address, node.response));
        }
    }
    responses
}

#[cfg(test)]
mod tests {
    use raft_core::LogIndex;
    use raft_server_protocol::wire::{MemberRole, MembershipMember};

    use super::*;

    fn membership(version: u64, members: &[(u64, &str)]) -> MembershipReport {
        let member = |&(node, address): &(u64, &str)| MembershipMember {
            node: NodeId(node),
            role: MemberRole::Voter,
            leader: false,
            incarnation: None,
            peer_address: None,
            client_address: Some(address.to_owned()),
            match_index: None,
            priority: 100,
        };
        let members = members.iter().map(member).collect();
        let last_index = LogIndex(version);
        MembershipReport { version: LogIndex(version), is_final: true, last_index, members }
    }

    fn node(address: &str, id: Option<u64>, of: Option<MembershipReport>) -> Node<()> {
        let response = id.map(|_| ()).ok_or_else(|| "no response".to_owned());
        Node { address: address.to_owned(), id: id.map(NodeId), membership: of, response }
    }

    #[test]
    fn every_member_is_there_once_after_the_endpoints() {
        let newest = membership(9, &[(1, "h1:1"), (2, "h2:1"), (3, "h3:1"), (4, "h4:1")]);
        let nodes = vec![
            node("h4:1", None, None),
            node("h1:1", Some(1), Some(newest.clone())),
            node("h5:1", None, None), // a member of the older membership only
            node("h3:1", Some(3), Some(membership(7, &[(3, "h3:1"), (5, "h5:1")]))),
            node("localhost:1", Some(1), Some(newest)),
            node("h2:1", Some(2), None),
        ];
        let endpoints = ["h3:1", "localhost:1"].map(str::to_owned);
        let found: Vec<_> = in_order(&endpoints, nodes)
            .into_iter()
            .map(|(address, response)| (address, response.is_ok()))
            .collect();
        let expected = [("h3:1", true), ("localhost:1", true), ("h2:1", true), ("h4:1", false)];
        assert_eq!(found, expected.map(|(address, is_ok)| (address.to_owned(), is_ok)));
    }
}
