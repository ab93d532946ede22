//! The nodes of the cluster as the client knows them: their addresses and connections, the probable
//! leader, and the nodes that failed recently.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures_util::future::join_all;
use raft_core::NodeId;
use raft_server_protocol::wire::LeaderHint;
use tokio::time::{Instant, timeout};

use crate::connection::NodeConnection;
use crate::dial::{DialError, Dialler};
use crate::local_ports::CLOSED;
use crate::node_entry::{ConnectionState, Dialled, NodeEntry};

/// The most nodes in the list; hints beyond that are ignored.
const NODES_MAX: usize = 128;
/// If nodes have many clients, these connect at random times within so long: the first time if a request waits
/// for the connection, and the second one if it only saves a way over the network. Handshakes cost a node much
/// more than requests.
const SPREAD_OF_CONNECTS: Duration = Duration::from_secs(2);
const SPREAD_OF_REDIRECTS: Duration = Duration::from_secs(10);
/// The most time for the last packets of the connections.
const CLOSE_TIME_MAX: Duration = Duration::from_millis(100);

/// The index of a node in the list.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct NodeIndex(usize);

/// The nodes that can serve a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Target {
    /// The leader; other nodes respond with a hint.
    Leader,
    /// Any node.
    AnyNode,
}

/// The nodes of the cluster.
#[derive(Debug)]
pub(crate) struct Nodes {
    dialler: Arc<Dialler>,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    entries: Vec<NodeEntry>,
    leader: Option<usize>,
    next: usize,
    /// Whether the nodes have many clients.
    is_one_of_many: bool,
    /// As [`SPREAD_OF_CONNECTS`], and a small part of the time that a request has.
    spread_of_connects: Duration,
}

impl Nodes {
    /// `timeout` is that of a request.
    pub(crate) fn new(dialler: Dialler, addresses: &[String], timeout: Duration) -> Self {
        let mut entries: Vec<NodeEntry> = Vec::new();
        for address in addresses {
            if entries.iter().all(|other| other.address != *address) {
                entries.push(NodeEntry::endpoint(address.clone()));
            }
        }
        let spread_of_connects = SPREAD_OF_CONNECTS.min(timeout / 4);
        let state =
            State { entries, leader: None, next: 0, is_one_of_many: false, spread_of_connects };
        Self { dialler: Arc::new(dialler), state: Mutex::new(state) }
    }

    /// The node for the next attempt: the leader if it is known, else a node that has not failed
    /// recently, preferably a connected one, so that a request does not wait for a node that is
    /// down.
    pub(crate) fn pick(&self, target: Target) -> NodeIndex {
        let mut state = self.updated_state();
        if target == Target::Leader
            && let Some(leader) = state.leader
        {
            return NodeIndex(leader);
        }
        let now = Instant::now();
        let index = state.in_turn(now);
        if state.entries[index].is_avoided(now) {
            // All nodes have failed recently: they are tried in turn.
            state.next = index + 1;
        }
        NodeIndex(index)
    }

    /// The address of a node.
    pub(crate) fn address(&self, index: NodeIndex) -> String {
        self.state().entries[index.0].address.clone()
    }

    /// The index of the node at an address; adds it to the list if it is new.
    pub(crate) fn index_of(&self, address: &str) -> NodeIndex {
        let mut state = self.state();
        let found = state.entries.iter().position(|entry| entry.is_only_at(address));
        NodeIndex(found.unwrap_or_else(|| {
            state.entries.push(NodeEntry::endpoint(address.to_owned()));
            state.entries.len() - 1
        }))
    }

    /// The connection to a node, if there is one.
    pub(crate) fn established(&self, index: NodeIndex) -> Option<Arc<NodeConnection>> {
        match &self.updated_state().entries[index.0].connection {
            ConnectionState::Connected(connection) if connection.is_open() => {
                Some(Arc::clone(connection))
            }
            ConnectionState::Connected(_)
            | ConnectionState::Connecting(_)
            | ConnectionState::Disconnected => None,
        }
    }

    /// The connection to a node, new if need be. If the future is dropped, the attempt to connect
    /// continues for the next caller.
    pub(crate) async fn connection(&self, index: NodeIndex) -> Dialled {
        let mut dialling = {
            let now = Instant::now();
            let mut state = self.updated_state();
            match &state.entries[index.0].connection {
                ConnectionState::Connected(connection) if connection.is_open() => {
                    return Ok(Arc::clone(connection));
                }
                ConnectionState::Connecting(dialling) => dialling.clone(),
                ConnectionState::Connected(_) | ConnectionState::Disconnected => {
                    state.entries[index.0].dial(&self.dialler, now)
                }
            }
        };
        let dialled = match dialling.wait_for(Option::is_some).await {
            Ok(dialled) => dialled.clone(),
            Err(_) => None,
        };
        drop(self.updated_state());
        dialled.unwrap_or_else(|| Err(DialError::interrupted()))
    }

    /// Records that the node has completed a request for the leader. If it names another node as
    /// the leader, the request took a way over the network more than one to that node would have:
    /// the next request goes there. But only if a connection to it is established, which happens in
    /// the background otherwise: no request waits for a node that this client may be unable to
    /// reach.
    pub(crate) fn completed(&self, index: NodeIndex, other_leader: Option<&LeaderHint>) {
        let mut state = self.updated_state();
        state.entries[index.0].succeeded();
        let Some(hint) = other_leader else {
            state.leader = Some(index.0);
            return;
        };
        let now = Instant::now();
        let leader = state.find(hint).filter(|leader| *leader != index.0);
        state.leader = leader.filter(|leader| {
            let entry = &state.entries[*leader];
            entry.is_connected() && !entry.is_avoided(now)
        });
        if let (Some(leader), None) = (leader, state.leader)
            && !state.entries[leader].is_avoided(now)
        {
            state.connect_in_background(leader, &self.dialler, now, SPREAD_OF_REDIRECTS);
        }
    }

    /// Records a response.
    pub(crate) fn responded(&self, index: NodeIndex) {
        self.state().entries[index.0].succeeded();
    }

    /// Records that the node does not lead, and its hint. Returns whether the next attempt should
    /// go to the hinted node at once.
    ///
    /// A hint may name a leader that has stopped, for about an election timeout. It may also name a
    /// node that has failed before and has been restarted. A request is therefore sent to a node
    /// that has failed only after a connection to it is established in the background: no request
    /// waits for it while other nodes respond.
    pub(crate) fn redirected(&self, index: NodeIndex, hint: Option<&LeaderHint>) -> bool {
        let now = Instant::now();
        let mut state = self.updated_state();
        state.entries[index.0].succeeded();
        let spread = state.spread_of_connects;
        let target = hint.and_then(|hint| state.find(hint)).filter(|target| *target != index.0);
        if let Some(target) = target {
            let entry = &state.entries[target];
            let usable = entry.is_connected() || entry.failures == 0;
            if usable && !entry.is_avoided(now) {
                state.leader = Some(target);
                return true;
            }
            state.connect_in_background(target, &self.dialler, now, spread);
        }
        for other in 0..state.entries.len() {
            if !state.entries[other].is_avoided(now) {
                state.connect_in_background(other, &self.dialler, now, spread);
            }
        }
        state.deselect(index.0, now);
        false
    }

    /// Records that the node does not respond or cannot serve: others are preferred for a while.
    pub(crate) fn avoid(&self, index: NodeIndex) {
        let now = Instant::now();
        let mut state = self.updated_state();
        state.deselect(index.0, now);
        state.entries[index.0].failed(now);
    }

    /// Whether a connection to this node is established, at any of its addresses.
    pub(crate) fn is_connected_to(&self, node: NodeId) -> bool {
        let state = self.updated_state();
        state.entries.iter().any(|entry| entry.node == Some(node) && entry.is_connected())
    }

    /// Whether there is another node, and if so, whether a connection to one is established.
    pub(crate) fn other_than(&self, index: NodeIndex) -> Option<bool> {
        let state = self.updated_state();
        let own = &state.entries[index.0];
        let is_other = |(other, entry): &(usize, &NodeEntry)| {
            *other != index.0 && (own.node.is_none() || entry.node != own.node)
        };
        let others = state.entries.iter().enumerate().filter(is_other);
        others.map(|(_, entry)| entry.is_connected()).max()
    }

    /// Whether the connection to an address goes over TCP now; `None` while there is none.
    pub(crate) fn is_over_tcp(&self, address: &str) -> Option<bool> {
        let connection = self.established(self.index_of(address))?;
        Some(self.dialler.is_over_tcp(&connection))
    }

    /// Returns when the condition holds, which is checked at once and after each new connection.
    pub(crate) async fn wait_until(&self, is_met: impl Fn() -> bool + Send) {
        let mut connected = self.dialler.connected();
        while !is_met() {
            // The sender exists as long as the dialler.
            let _ = connected.changed().await;
        }
    }

    /// How long a request waits before a connection is established for it: many clients may have lost theirs
    /// at the same time.
    pub(crate) fn pause_before_dial(&self) -> Duration {
        if self.state().is_one_of_many {
            SPREAD_OF_CONNECTS.mul_f64(fastrand::f64())
        } else {
            Duration::ZERO
        }
    }

    /// The reasons why no node can be reached, if the failure of every node is permanent.
    pub(crate) fn permanent_failures(&self) -> Option<String> {
        if self.dialler.is_closed() {
            return Some(CLOSED.to_owned());
        }
        let state = self.state();
        let reasons: Option<Vec<&str>> =
            state.entries.iter().map(|entry| entry.permanent_failure.as_deref()).collect();
        reasons.map(|reasons| reasons.join("; "))
    }

    /// Closes every connection.
    pub(crate) fn close(&self) {
        for entry in &self.updated_state().entries {
            if let ConnectionState::Connected(connection) = &entry.connection {
                connection.close(CLOSED);
            }
        }
    }

    /// Closes every connection, those that are being established included, and returns once the nodes were
    /// sent the closes. No further connection is established.
    pub(crate) async fn close_and_send(&self) {
        let ends: Vec<_> = {
            let state = self.updated_state();
            state.entries.iter().filter_map(NodeEntry::close_with_port).collect()
        };
        self.dialler.close();
        let _ = timeout(CLOSE_TIME_MAX, join_all(ends)).await;
    }

    /// The state, updated with the results of the attempts to connect that have ended.
    fn updated_state(&self) -> MutexGuard<'_, State> {
        let mut state = self.state();
        for index in 0..state.entries.len() {
            match &state.entries[index].connection {
                ConnectionState::Connecting(dialling) => {
                    let ended = dialling.has_changed().is_err();
                    let dialled = dialling.borrow().clone();
                    if let Some(dialled) = dialled {
                        state.dialled(index, dialled, Instant::now());
                    } else if ended {
                        state.dialled(index, Err(DialError::interrupted()), Instant::now());
                    }
                }
                ConnectionState::Connected(connection) => {
                    if let Some(members) = connection.members().take() {
                        state.record_members(&members);
                    }
                }
                ConnectionState::Disconnected => {}
            }
        }
        state
    }

    fn state(&self) -> MutexGuard<'_, State> {
        // No code panics while it holds the lock, and every intermediate state is consistent.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    /// Records the result of an attempt to connect.
    fn dialled(&mut self, index: usize, dialled: Dialled, now: Instant) {
        match dialled {
            Ok(connection) => {
                let entry = &mut self.entries[index];
                entry.connected(Arc::clone(&connection));
                self.is_one_of_many = connection.is_one_of_many();
                self.record_members(&connection.server_hello().members);
            }
            Err(error) => self.entries[index].not_connected(error, now),
        }
    }

    /// The index of the hinted node; records its address. A connection that exists is preferred to the
    /// reported address, which clients elsewhere may be unable to reach.
    fn find(&mut self, hint: &LeaderHint) -> Option<usize> {
        let recorded = hint.address.as_ref().and_then(|address| self.record(hint.node, address));
        let of_node = |entry: &NodeEntry| entry.node == Some(hint.node);
        let connected = |entry: &NodeEntry| of_node(entry) && entry.is_connected();
        let found = self.entries.iter().position(connected).or(recorded);
        found.or_else(|| self.entries.iter().position(of_node))
    }

    fn record_members(&mut self, members: &[(NodeId, String)]) {
        for (node, address) in members {
            self.record(*node, address);
        }
    }

    /// Records the address that a member reports for a node. Returns the index of the node at that address;
    /// `None` if the list is full.
    fn record(&mut self, node: NodeId, address: &str) -> Option<usize> {
        let is_there = |entry: &NodeEntry| entry.may_reach(node, address);
        if let Some(index) = self.entries.iter().position(is_there) {
            let entry = &mut self.entries[index];
            if !entry.is_connected() {
                entry.node = Some(node);
            }
            return Some(index);
        }
        // A node has one place in the list besides those of the endpoints.
        let is_moved = |entry: &NodeEntry| !entry.is_endpoint && entry.node == Some(node);
        if let Some(index) = self.entries.iter().position(is_moved) {
            self.entries[index].moved_to(address.to_owned());
            return Some(index);
        }
        if self.entries.len() >= NODES_MAX {
            return None;
        }
        self.entries.push(NodeEntry::member(node, address.to_owned()));
        Some(self.entries.len() - 1)
    }

    /// Has a connection established while requests go to other nodes, unless there is one to the same node. If
    /// nodes have many clients, the attempt begins at a random time within `spread`.
    fn connect_in_background(
        &mut self,
        index: usize,
        dialler: &Arc<Dialler>,
        now: Instant,
        spread: Duration,
    ) {
        let entry = &self.entries[index];
        let reaches_it = |other: &NodeEntry| other.node == entry.node && other.is_connected();
        let is_reached = entry.node.is_some() && self.entries.iter().any(reaches_it);
        if is_reached || !entry.may_dial(now) {
            return;
        }
        let entry = &mut self.entries[index];
        let spread = if self.is_one_of_many { spread } else { Duration::ZERO };
        // Times that are long past would let all clients begin now.
        let is_valid =
            |at: &Instant| *at <= now + spread && now.duration_since(*at) <= SPREAD_OF_REDIRECTS;
        let at = entry.dial_at.filter(is_valid);
        let at = at.unwrap_or_else(|| now + spread.mul_f64(fastrand::f64()));
        entry.dial_at = Some(at);
        if now >= at {
            entry.dial(dialler, now);
        }
    }

    /// The first node from `next` on among those that are preferred.
    fn in_turn(&self, now: Instant) -> usize {
        let count = self.entries.len();
        let start = self.next % count;
        let preference = |index: &usize| {
            let entry = &self.entries[*index];
            let avoided = entry.avoid_until.filter(|until| now < *until);
            (avoided, !entry.is_connected())
        };
        (start..count).chain(0..start).min_by_key(preference).unwrap_or(start)
    }

    fn deselect(&mut self, index: usize, now: Instant) {
        if self.leader == Some(index) {
            self.leader = None;
        }
        // `next` may be a node that is down, whose turn this one has taken.
        if self.next % self.entries.len() == index || self.in_turn(now) == index {
            self.next = index + 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::dial::tests::{accept_one, node_and_dialler};
    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(5);

    fn nodes() -> Nodes {
        // Nothing listens there.
        let addresses = [1, 2, 3].map(|port| format!("127.0.0.1:{port}"));
        Nodes::new(node_and_dialler().1, &addresses, TIMEOUT)
    }

    fn hint(port: u64) -> LeaderHint {
        LeaderHint { node: NodeId(port), address: Some(format!("127.0.0.1:{port}")) }
    }

    fn is_dialled(nodes: &Nodes, index: usize) -> bool {
        nodes.state().entries[index].dialled_at.is_some()
    }

    #[tokio::test(start_paused = true)]
    async fn nodes_are_tried_in_turn_when_all_have_failed() {
        let nodes = nodes();
        let picked = |target| nodes.pick(target).0;
        assert_eq!(picked(Target::AnyNode), 0);
        nodes.avoid(NodeIndex(0));
        assert_eq!((picked(Target::AnyNode), picked(Target::AnyNode)), (1, 1));
        nodes.avoid(NodeIndex(1));
        assert_eq!(picked(Target::Leader), 2);
        nodes.avoid(NodeIndex(2));
        // The one that is avoided for the shortest time comes first, then those after it.
        let now = Instant::now();
        let avoid = |index: usize, seconds| {
            nodes.state().entries[index].avoid_until = Some(now + Duration::from_secs(seconds));
        };
        (0..3).for_each(|index| avoid(index, 10));
        assert_eq!([0; 4].map(|_| picked(Target::AnyNode)), [0, 1, 2, 0]);
        avoid(2, 5);
        assert_eq!(picked(Target::AnyNode), 2);
        nodes.responded(NodeIndex(1));
        assert_eq!(picked(Target::AnyNode), 1);
        assert_eq!(nodes.address(NodeIndex(1)), "127.0.0.1:2");
    }

    #[tokio::test(start_paused = true)]
    async fn leader_is_the_node_that_served_a_request_until_it_fails() {
        let nodes = nodes();
        nodes.completed(NodeIndex(2), None);
        assert_eq!((nodes.pick(Target::Leader).0, nodes.pick(Target::AnyNode).0), (2, 0));
        nodes.avoid(NodeIndex(0));
        assert_eq!(nodes.pick(Target::Leader).0, 2);
        nodes.avoid(NodeIndex(2));
        assert_eq!(nodes.pick(Target::Leader).0, 1);
    }

    /// A request that another node has passed on: no request waits for a connection to the leader.
    #[tokio::test(start_paused = true)]
    async fn leader_behind_another_node_is_connected_in_the_background() {
        let nodes = nodes();
        nodes.completed(NodeIndex(0), Some(&hint(2)));
        assert_eq!(nodes.pick(Target::Leader).0, 0);
        assert_eq!([0, 1, 2].map(|index| is_dialled(&nodes, index)), [false, true, false]);
        nodes.avoid(NodeIndex(2));
        nodes.completed(NodeIndex(0), Some(&hint(3)));
        assert!(!is_dialled(&nodes, 2), "it has failed just before");
        nodes.completed(NodeIndex(0), Some(&hint(1)));
        assert!(!is_dialled(&nodes, 0), "it names itself");
    }

    #[tokio::test]
    async fn leader_behind_another_node_gets_the_next_request_once_it_is_connected() {
        let (endpoint, dialler) = node_and_dialler();
        let address = endpoint.local_addr().unwrap().to_string();
        let nodes = Nodes::new(dialler, &["127.0.0.1:1".to_owned(), address.clone()], TIMEOUT);
        let leader = tokio::spawn(accept_one(endpoint));
        nodes.connection(NodeIndex(1)).await.unwrap();
        let hint = LeaderHint { node: NodeId(1), address: Some(address) };
        nodes.completed(NodeIndex(0), Some(&hint));
        assert_eq!(nodes.pick(Target::Leader).0, 1);
        nodes.close();
        leader.await.unwrap();
    }

    /// Requests wait for these connections, other than for one that only saves a way over the network.
    #[tokio::test]
    async fn clients_of_a_node_that_cannot_serve_connect_to_the_others_long_before_their_timeout() {
        let nodes = nodes();
        let now = Instant::now();
        {
            let mut state = nodes.state();
            state.is_one_of_many = true;
            for entry in &mut state.entries {
                entry.dial_at = Some(now + SPREAD_OF_REDIRECTS);
            }
        }
        assert!(!nodes.redirected(NodeIndex(0), None));
        let latest = Instant::now() + TIMEOUT / 4;
        for entry in &nodes.state().entries {
            assert!(entry.dial_at.is_none_or(|at| at <= latest), "{:?}", entry.dial_at);
        }
    }

    /// Otherwise all clients connect to a new leader at the same time.
    #[tokio::test]
    async fn random_time_of_a_connect_is_not_used_for_a_later_leader() {
        let nodes = nodes();
        let mut state = nodes.state();
        state.is_one_of_many = true;
        let now = Instant::now();
        let later = now + 3 * SPREAD_OF_REDIRECTS;
        for now in [now, later] {
            state.connect_in_background(1, &nodes.dialler, now, SPREAD_OF_REDIRECTS);
        }
        let at = state.entries[1].dial_at;
        assert!(at.is_some_and(|at| at > later), "{at:?}, {later:?}");
    }

    #[tokio::test]
    async fn node_is_found_at_the_earlier_address_of_another() {
        let nodes = nodes();
        let mut state = nodes.state();
        for (node, address) in [(1, "a:1"), (2, "b:1"), (2, "d:1"), (1, "b:1")] {
            state.record(NodeId(node), address);
        }
        let members = state.entries.iter().filter_map(|entry| Some((entry.node?, &*entry.address)));
        assert_eq!(members.collect::<Vec<_>>(), [(NodeId(1), "b:1"), (NodeId(2), "d:1")]);
    }

    /// A connection to the earlier address of a node may reach another process than the new address.
    #[tokio::test]
    async fn call_at_an_address_uses_no_connection_to_another_address() {
        let (endpoint, dialler) = node_and_dialler();
        let address = endpoint.local_addr().unwrap().to_string();
        let nodes = Nodes::new(dialler, &["127.0.0.1:1".to_owned()], TIMEOUT);
        let node = tokio::spawn(accept_one(endpoint));
        let index = nodes.state().record(NodeId(1), "127.0.0.1:2").map(NodeIndex).unwrap();
        nodes.state().record(NodeId(1), &address);
        assert_ne!(nodes.index_of(&address), index, "the node may be at either address");
        nodes.connection(index).await.unwrap();
        // The node itself has confirmed its address.
        assert_eq!(nodes.index_of(&address), index);
        nodes.state().record(NodeId(1), "127.0.0.1:3");
        assert_ne!(nodes.index_of("127.0.0.1:3"), index);
        nodes.close();
        node.await.unwrap();
    }

    #[tokio::test]
    async fn nodes_that_do_not_lead_are_tried_in_turn() {
        let nodes = nodes();
        for (tried, next) in [(0, 1), (1, 2), (2, 0), (0, 1)] {
            assert!(!nodes.redirected(NodeIndex(tried), None));
            assert_eq!(nodes.pick(Target::Leader).0, next, "after node {tried}");
        }
    }

    /// The turn of a node that is down goes to the next one, which must pass it on.
    #[tokio::test]
    async fn node_without_a_leader_is_left_although_the_one_before_it_is_down() {
        let (endpoint, dialler) = node_and_dialler();
        let address = endpoint.local_addr().unwrap().to_string();
        let addresses = ["127.0.0.1:1".to_owned(), address, "127.0.0.1:3".to_owned()];
        let nodes = Nodes::new(dialler, &addresses, TIMEOUT);
        let node = tokio::spawn(accept_one(endpoint));
        let connection = nodes.connection(NodeIndex(1)).await.unwrap();
        nodes.state().entries[2].connected(connection);
        for (tried, next) in [(1, 2), (2, 1), (1, 2)] {
            assert_eq!(nodes.pick(Target::Leader).0, tried);
            assert!(!nodes.redirected(NodeIndex(tried), None));
            assert_eq!(nodes.pick(Target::Leader).0, next, "after node {tried}");
        }
        nodes.close();
        node.await.unwrap();
    }

    #[tokio::test]
    async fn hints_add_a_bounded_number_of_nodes() {
        let nodes = nodes();
        let found = (1..=200).filter(|port| nodes.state().find(&hint(*port)).is_some()).count();
        assert_eq!((found, nodes.state().entries.len()), (NODES_MAX, NODES_MAX));
    }

    #[tokio::test(start_paused = true)]
    async fn hint_is_followed_unless_that_node_has_failed() {
        let nodes = nodes();
        assert!(nodes.redirected(NodeIndex(0), Some(&hint(2))));
        assert_eq!(nodes.pick(Target::Leader).0, 1);
        nodes.avoid(NodeIndex(1));
        assert!(!nodes.redirected(NodeIndex(0), Some(&hint(2))));
        assert_ne!(nodes.pick(Target::Leader).0, 1);
        // Without a usable hint all nodes are connected that have not just failed.
        assert_eq!([0, 1, 2].map(|index| is_dialled(&nodes, index)), [true, true, true]);
        assert!(!nodes.redirected(NodeIndex(2), Some(&hint(3))), "it names itself");
    }
}
