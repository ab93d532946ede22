//! Requests the overviews of all members, again and again.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use raft_server_client::Client;
use tokio::task::JoinHandle;

use super::chart_point::ChartPoint;
use super::cluster::ClusterOverview;
use super::node::{ListedMember, NodeOverview, unix_microseconds};
use super::observed::Observed;
use super::request::{Response, Route, request};
use super::source::Source;

/// The address under which the overview of this process is kept. No node has it.
const OWN: &str = "this process";
/// How much longer than planned the time between two surveys may be. After that the earlier responses are too old
/// for rates.
const DELAY_MAX: Duration = Duration::from_secs(5);

/// Follows the members of a cluster.
///
/// A member that does not respond delays one survey. From then on its requests run in the background, one at a time.
#[derive(Debug)]
pub struct Survey {
    route: Route,
    /// The addresses to begin with.
    endpoints: Vec<String>,
    /// The longest time between two responses that gives rates.
    interval_max: Duration,
    /// The newest membership that a node has reported.
    members: Vec<ListedMember>,
    sources: BTreeMap<String, Source>,
    requests: BTreeMap<String, JoinHandle<Response>>,
}

impl Survey {
    /// A survey that begins at these addresses and is taken once in an interval.
    pub fn new(client: Client, endpoints: Vec<String>, interval: Duration) -> Self {
        Self::by(Route::Client(client), endpoints, interval)
    }

    /// A survey by a node that asks the others through its connections to them.
    pub(crate) fn of_peers(services: Arc<dyn Observed>, interval: Duration) -> Self {
        Self::by(Route::Peers(services), Vec::new(), interval)
    }

    fn by(route: Route, endpoints: Vec<String>, interval: Duration) -> Self {
        let (sources, requests) = (BTreeMap::new(), BTreeMap::new());
        let interval_max = interval.saturating_add(DELAY_MAX);
        Self { route, endpoints, interval_max, members: Vec::new(), sources, requests }
    }

    /// The present state. A node passes its own overview, and asks only the others.
    pub async fn take(&mut self, own: Option<NodeOverview>) -> ClusterOverview {
        let seen_from = own.as_ref().map(|own| own.node);
        if let Some(own) = own {
            let source = self.sources.entry(OWN.to_owned()).or_default();
            source.on_response(Response::own(own), self.interval_max);
            self.update_members();
        }
        let mut asked = BTreeSet::from([OWN.to_owned()]);
        // The second round asks the members that the first one has named.
        for _ in 0..2 {
            let further: Vec<_> = self.addresses().difference(&asked).cloned().collect();
            self.ask(&further).await;
            asked.extend(further);
            self.update_members();
        }
        let wanted = self.addresses();
        self.sources
            .retain(|address, _| wanted.contains(address) || self.endpoints.contains(address));
        self.requests.retain(|address, _| wanted.contains(address));

        let (mut members, mut events, unknown) = (Vec::new(), Vec::new(), Source::default());
        let mut points = Vec::new();
        for listed in &self.members {
            let source = self.sources.get(&self.address_of(listed)).unwrap_or(&unknown);
            members.push(source.member(listed.clone()));
            events.extend(source.events(listed.node));
            // Only the dashboard has charts.
            if seen_from.is_some() {
                points.extend(source.history(listed.node));
            }
        }
        let now = unix_microseconds(SystemTime::now());
        let overview = ClusterOverview::new(seen_from, now, members, events);
        if overview.members.iter().any(|member| member.host().is_some()) {
            return ClusterOverview {
                history: ChartPoint::of_hosts(points),
                ..overview.of_hosts()
            };
        }
        ClusterOverview { history: ChartPoint::of_cluster(points), ..overview }
    }

    /// The addresses at which the last request failed, and why.
    pub fn failures(&self) -> impl Iterator<Item = (&str, &str)> {
        self.sources.iter().filter_map(|(address, source)| Some((&**address, source.error()?)))
    }

    async fn ask(&mut self, addresses: &[String]) {
        for address in addresses {
            let send = || tokio::spawn(request(self.route.clone(), address.clone()));
            self.requests.entry(address.clone()).or_insert_with(send);
        }
        for address in addresses {
            let source = self.sources.entry(address.clone()).or_default();
            let Some(pending) = self.requests.get_mut(address) else { continue };
            if source.error().is_some() && !pending.is_finished() {
                continue;
            }
            let ended = pending.await;
            self.requests.remove(address);
            // A request does not panic, and is aborted only when the process ends.
            let Ok(mut response) = ended else { continue };
            // It may have arrived in the background, long before this survey.
            if response.received.elapsed() > DELAY_MAX {
                response = request(self.route.clone(), address.clone()).await;
            }
            source.on_response(response, self.interval_max);
        }
    }

    /// Takes the newest membership. The node of this process is shown even if that does not contain it.
    fn update_members(&mut self) {
        let responding = self.sources.values().filter(|source| source.error().is_none());
        let known = responding.filter_map(Source::last).filter(|it| !it.members.is_empty());
        if let Some(newest) = known.max_by_key(|overview| overview.membership_version) {
            self.members.clone_from(&newest.members);
        }
        if let Some(own) = self.sources.get(OWN).and_then(Source::last)
            && self.members.iter().all(|member| member.node != own.node)
        {
            let (part, address) = ("not a member".to_owned(), String::new());
            self.members.push(ListedMember { node: own.node, part, address });
        }
    }

    /// The addresses of the members, and the endpoints that have not named their node yet.
    fn addresses(&self) -> BTreeSet<String> {
        if self.members.is_empty() {
            return self.endpoints.iter().cloned().collect();
        }
        let is_unknown =
            |endpoint: &&String| self.sources.get(*endpoint).and_then(Source::last).is_none();
        let members = self.members.iter().map(|member| self.address_of(member));
        members.chain(self.endpoints.iter().filter(is_unknown).cloned()).collect()
    }

    /// An endpoint at which the member has responded is preferred: its own address may be in another network.
    pub fn address_of(&self, member: &ListedMember) -> String {
        let is_member = |address: &&str| {
            let last = self.sources.get(*address).and_then(Source::last);
            last.is_some_and(|overview| overview.node == member.node)
        };
        let endpoints = self.endpoints.iter().map(String::as_str);
        match ([OWN].into_iter().chain(endpoints).find(is_member), &self.route) {
            (Some(known), _) => known.to_owned(),
            (None, Route::Client(_)) => member.address.clone(),
            (None, Route::Peers(_)) => member.node.to_string(),
        }
    }
}
