//! The request for the overview of one node.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use raft_core::NodeId;
use raft_server_client::{Client, Error};
use raft_server_protocol::space::SpaceLevel;
use raft_server_protocol::wire::{FollowerReport, MembershipMember, StatusReport, TransferReport};
use tokio::time::{Instant, timeout};

use super::node::{
    Disk, Finding, Follower, ListedMember, Log, NodeOverview, Transfer, unix_microseconds,
};
use super::observed::Observed;

/// The time in which a node must respond.
const RESPONSE_TIME_MAX: Duration = Duration::from_secs(2);

/// How the nodes are asked.
#[derive(Clone, Debug)]
pub(super) enum Route {
    /// At their native ports, by address.
    Client(Client),
    /// Through the connections of this node to its peers. The address of a node is its id.
    Peers(Arc<dyn Observed>),
}

/// What a request has brought.
#[derive(Debug)]
pub(super) struct Response {
    /// The overview, or why there is none.
    pub(super) overview: Result<NodeOverview, String>,
    /// Whether the overview was made from a status.
    pub(super) is_status_only: bool,
    /// When the request was sent and when it ended, in microseconds since 1970.
    pub(super) between: (i64, i64),
    /// When it ended.
    pub(super) received: Instant,
}

impl Response {
    /// The overview of this process.
    pub(super) fn own(overview: NodeOverview) -> Self {
        let at = overview.unix_microseconds.unwrap_or_default();
        let received = Instant::now();
        Self { overview: Ok(overview), is_status_only: false, between: (at, at), received }
    }
}

/// The overview of a node, if it responds soon.
pub async fn overview_at(client: &Client, address: &str) -> Option<NodeOverview> {
    request(Route::Client(client.clone()), address.to_owned()).await.overview.ok()
}

/// Requests the overview of a node, or its status if it has none.
pub(super) async fn request(route: Route, address: String) -> Response {
    let sent = unix_microseconds(SystemTime::now());
    let mut is_status_only = false;
    let either = async {
        let client = match route {
            Route::Client(client) => client,
            Route::Peers(services) => return of_peer(&services, &address).await,
        };
        let json = client.overview(&address).await.ok();
        if let Some(overview) = json.and_then(|json| serde_json::from_str(&json).ok()) {
            return Ok(overview);
        }
        is_status_only = true;
        from_older_requests(&client, &address).await.map_err(|error| reason(&address, &error))
    };
    let late = |_| Err(format!("no response within {} seconds", RESPONSE_TIME_MAX.as_secs()));
    let overview = timeout(RESPONSE_TIME_MAX, either).await.unwrap_or_else(late);
    let between = (sent, unix_microseconds(SystemTime::now()));
    Response { overview, is_status_only, between, received: Instant::now() }
}

async fn of_peer(services: &Arc<dyn Observed>, id: &str) -> Result<NodeOverview, String> {
    let node = id.parse().map_err(|_| "it has no id")?;
    let json = services.overview_of(NodeId(node)).await?;
    serde_json::from_slice(&json).map_err(|error| format!("its overview cannot be read: {error}"))
}

/// The failure without the address, which is shown beside it.
fn reason(address: &str, error: &Error) -> String {
    let Error::Unavailable { reason } = error else { return error.to_string() };
    reason.strip_prefix(address).unwrap_or(reason).trim_start_matches([':', ' ']).to_owned()
}

/// As much of an overview as a node of release 0.1.0 reports.
async fn from_older_requests(client: &Client, address: &str) -> Result<NodeOverview, Error> {
    let mut overview = from_status(client.status_of(address).await?);
    let (membership, explanation) =
        tokio::join!(client.membership_of(address), client.explain(address));
    if let Ok(membership) = membership {
        let listed = |member: MembershipMember| ListedMember {
            node: member.node.get(),
            part: member.role.name().to_owned(),
            address: member.client_address.unwrap_or_default(),
        };
        overview.membership_version = membership.version.get();
        overview.members = membership.members.into_iter().map(listed).collect();
    }
    let findings = explanation.into_iter().flat_map(|explanation| explanation.findings);
    overview.findings = findings.map(|it| Finding { topic: it.topic, text: it.text }).collect();
    Ok(overview)
}

fn from_status(status: StatusReport) -> NodeOverview {
    let node = status.node.get();
    let transfer = |&TransferReport { peer, sends, bytes, size_bytes, .. }: &TransferReport| {
        let (from, to) = if sends { (node, peer.get()) } else { (peer.get(), node) };
        Transfer { from, to, bytes, size_bytes }
    };
    let follower = |follower: &FollowerReport| Follower {
        node: follower.node.get(),
        match_index: follower.match_index.get(),
        is_disconnected: false,
        needs_snapshot: false,
    };
    NodeOverview {
        cluster: status.cluster.to_string(),
        node,
        release: status.release,
        role: status.role.name().to_owned(),
        term: status.term.get(),
        leader: status.leader.map(NodeId::get),
        problem: status.problem,
        log: Log {
            first_index: status.first_index.get(),
            last_index: status.last_log.index.get(),
            commit_index: status.commit_index.get(),
            applied_index: status.applied_index.get(),
            ..Log::default()
        },
        transfers: status.transfers.iter().map(transfer).collect(),
        followers: status.followers.iter().map(follower).collect(),
        disk: status.space.map(|space| Disk {
            free_bytes: space.free_bytes,
            reserve_bytes: space.reserve_bytes,
            is_low: space.level != SpaceLevel::Ample,
        }),
        ..NodeOverview::default()
    }
}
