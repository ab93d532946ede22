//! The status of each node, requested again and again over the same connections.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use raft_server_protocol::wire::{Role, StatusReport};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};

use super::admin::Admin;
use super::each_node::{Node, Responses, in_order};
use super::outcome::failure_at;

/// After so long without a response the last one of a node is no longer its status.
const SILENCE_MAX: Duration = Duration::from_secs(1);
const SILENT: &str = "does not respond";

/// The latest status of each node. A node has one request in flight at most, which may outlast a refresh: one
/// that is down does not delay the others.
#[derive(Debug)]
pub struct Statuses {
    admin: Admin,
    /// A node that does not respond keeps the membership that it has last reported, until a leader reports one.
    nodes: BTreeMap<String, Node<StatusReport>>,
    requests: JoinSet<Node<StatusReport>>,
    /// When the request in flight to each address began.
    requested: BTreeMap<String, Instant>,
}

impl Statuses {
    /// Starts with no status known or requested.
    pub fn new(admin: Admin) -> Self {
        let (nodes, requested) = (BTreeMap::new(), BTreeMap::new());
        Self { admin, nodes, requests: JoinSet::new(), requested }
    }

    /// Requests each status, and returns the latest ones once all have arrived or `patience` is over. The first
    /// refresh waits for a second in any case.
    pub async fn refresh(&mut self, patience: Duration) -> Responses<StatusReport> {
        let patience = if self.nodes.is_empty() { SILENCE_MAX } else { patience.min(SILENCE_MAX) };
        let deadline = Instant::now() + patience;
        while let Some(Ok(node)) = self.requests.try_join_next() {
            self.record(node);
        }
        let mut refreshed = BTreeSet::new();
        loop {
            for address in self.addresses() {
                if refreshed.insert(address.clone()) {
                    self.request(address);
                }
            }
            let Ok(Some(Ok(node))) = timeout_at(deadline, self.requests.join_next()).await else {
                return self.latest();
            };
            self.record(node);
        }
    }

    fn addresses(&self) -> BTreeSet<String> {
        let memberships = self.nodes.values().filter_map(|node| node.membership.as_ref());
        let newest = memberships.max_by_key(|report| report.version);
        let members = newest.iter().flat_map(|report| &report.members);
        let members = members.filter_map(|member| member.client_address.clone());
        let members = members.filter(|_| !self.admin.names_nodes);
        self.admin.endpoints.iter().cloned().chain(members).collect()
    }

    fn request(&mut self, address: String) {
        if self.requested.contains_key(&address) {
            return;
        }
        self.requested.insert(address.clone(), Instant::now());
        let response = Err(SILENT.to_owned());
        let unknown = Node { address: address.clone(), id: None, membership: None, response };
        self.nodes.entry(address.clone()).or_insert(unknown);
        self.requests.spawn(status_of(self.admin.clone(), address));
    }

    fn record(&mut self, mut node: Node<StatusReport>) {
        self.requested.remove(&node.address);
        let earlier = self.nodes.remove(&node.address).and_then(|earlier| earlier.membership);
        let leads = node.response.as_ref().is_ok_and(|report| report.role == Role::Leader);
        if leads && node.membership.is_some() {
            // After a recovery the version of a node that is gone may be the higher one.
            let silent = self.nodes.values_mut().filter(|other| other.response.is_err());
            silent.for_each(|other| other.membership = None);
        }
        node.membership = node.membership.or(earlier);
        self.nodes.insert(node.address.clone(), node);
    }

    fn latest(&mut self) -> Responses<StatusReport> {
        let addresses = self.addresses();
        self.nodes.retain(|address, _| addresses.contains(address));
        for (address, since) in &self.requested {
            if let Some(node) = self.nodes.get_mut(address)
                && node.response.is_ok()
                && since.elapsed() >= SILENCE_MAX
            {
                node.response = Err(SILENT.to_owned());
            }
        }
        in_order(&self.admin.endpoints, self.nodes.values().cloned().collect())
    }
}

async fn status_of(admin: Admin, address: String) -> Node<StatusReport> {
    let (status, membership) =
        tokio::join!(admin.status_of(&address), admin.membership_of(&address));
    let response = status.map_err(|error| failure_at(&address, &error));
    let id = response.as_ref().ok().map(|report| report.node);
    Node { address, id, membership: membership.ok(), response }
}
