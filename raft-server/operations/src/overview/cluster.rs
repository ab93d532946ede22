//! The overviews of all members together.

use std::collections::BTreeMap;

use raft_server_protocol::wire::GroupOrder;
use serde::Serialize;

use super::chart_point::ChartPoint;
use super::figures::Percentiles;
use super::host::{GroupOverview, NOTABLE_MAX};
use super::member::MemberOverview;
use super::node::ProtocolEvent;
use super::verdict::Verdict;

/// The events of all members that are kept.
const EVENTS_MAX: usize = 120;

/// A cluster at one moment: the content of the page `/v1/overview`.
#[derive(Clone, Debug, Serialize)]
pub struct ClusterOverview {
    /// The id of the cluster; absent if no node has responded.
    pub cluster: Option<String>,
    /// The node that has asked the others, if a node has.
    pub(crate) seen_from: Option<u64>,
    pub unix_microseconds: i64,
    pub verdict: Verdict,
    pub leader: Option<u64>,
    /// The highest term of a member that responds.
    pub term: Option<u64>,
    /// The entries that were committed.
    pub writes_per_second: Option<f64>,
    /// The reads of all members.
    pub reads_per_second: Option<f64>,
    /// Of the commands that any member has proposed.
    pub write_time: Option<Percentiles>,
    /// At the leader.
    pub sync_time: Option<Percentiles>,
    pub leases: Option<u64>,
    /// The watches of all members.
    pub watches: Option<u64>,
    pub members: Vec<MemberOverview>,
    /// If the members are hosts of many groups: the groups with a problem, and the busiest groups.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub groups: Option<Vec<GroupOverview>>,
    /// The last events of all members, the oldest first, by the clock of the one who asked.
    pub events: Vec<ProtocolEvent>,
    /// The figures of the last hour, the oldest first, if a node has asked.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) history: Vec<ChartPoint>,
}

impl ClusterOverview {
    /// Derives what no member knows alone.
    pub(super) fn new(
        seen_from: Option<u64>,
        unix_microseconds: i64,
        mut members: Vec<MemberOverview>,
        mut events: Vec<ProtocolEvent>,
    ) -> Self {
        let leader = leader(&members);
        let leading = members.iter().find(|member| Some(member.listed.node) == leader).cloned();
        let (at_leader, figures) = leading.map(|it| (it.overview, it.figures)).unwrap_or_default();
        for member in &mut members {
            member.compare_with(at_leader.as_ref());
        }
        put_in_order(&mut events);
        events.drain(..events.len().saturating_sub(EVENTS_MAX));
        let overviews = || members.iter().filter_map(|member| member.overview.as_ref());
        let all_figures = || members.iter().map(|member| &member.figures);
        let services = || at_leader.iter().chain(overviews()).filter_map(|it| it.services);
        Self {
            cluster: overviews().next().map(|overview| overview.cluster.clone()),
            seen_from,
            unix_microseconds,
            verdict: Verdict::of(&members, leader),
            leader,
            term: overviews().map(|overview| overview.term).max(),
            // A member that catches up commits faster than the cluster.
            writes_per_second: figures.commits_per_second.or_else(|| {
                all_figures().filter_map(|figures| figures.commits_per_second).reduce(f64::min)
            }),
            reads_per_second: all_figures()
                .filter_map(|figures| figures.reads_per_second)
                .reduce(|sum, reads| sum + reads)
                // A member of release 0.1.0 may serve most of them.
                .filter(|_| overviews().all(|overview| overview.reads.is_some())),
            write_time: Percentiles::of(all_figures().flat_map(|figures| &figures.write_times)),
            sync_time: figures.sync_time,
            leases: services().next().map(|services| services.leases),
            watches: overviews()
                .filter_map(|overview| Some(overview.services?.watches))
                .reduce(u64::saturating_add),
            members,
            events,
            groups: None,
            history: Vec::new(),
        }
    }

    /// Replaces what assumes one leader and one log. The time of a sync is that of the slowest host.
    pub(super) fn of_hosts(self) -> Self {
        let figures = || self.members.iter().map(|member| &member.figures);
        let notable =
            self.members.iter().filter_map(MemberOverview::host).flat_map(|it| &it.notable);
        let sync_times = figures().filter_map(|it| it.sync_time);
        Self {
            verdict: Verdict::of_hosts(&self.members),
            term: None,
            writes_per_second: figures()
                .filter_map(|it| it.commits_per_second)
                .reduce(|sum, it| sum + it),
            sync_time: sync_times
                .max_by(|one, other| one.p99_milliseconds.total_cmp(&other.p99_milliseconds)),
            groups: Some(GroupOverview::first(notable, GroupOrder::Load, NOTABLE_MAX)),
            ..self
        }
    }
}

/// The leader of the highest term that has one. Its followers may reach a leader that does not respond here.
fn leader(members: &[MemberOverview]) -> Option<u64> {
    let overviews = || members.iter().filter_map(|member| member.overview.as_ref());
    let denies = |leader| overviews().any(|it| it.node == leader && !it.leads());
    let named = overviews().filter_map(|overview| Some((overview.term, overview.leader?)));
    named.filter(|&(_, leader)| !denies(leader)).max().map(|(_, leader)| leader)
}

/// Sorts by time. Clocks differ and a node reads its clock late, so an event is delayed until its cause: a vote
/// follows the candidacy, and an append the election.
fn put_in_order(events: &mut [ProtocolEvent]) {
    events.sort_by_key(|event| event.unix_microseconds);
    let mut entered = BTreeMap::new();
    for event in events.iter() {
        let role = (event.node, event.term, event.role.clone());
        entered.entry(role).or_insert(event.unix_microseconds);
    }
    let mut latest = BTreeMap::new();
    for event in events.iter_mut() {
        let cause = match &*event.kind {
            "vote" => event.sent_to.map(|node| (node, event.term, "candidate".to_owned())),
            "append" => event.received_from.map(|node| (node, event.term, "leader".to_owned())),
            _ => None,
        };
        let after_cause =
            cause.and_then(|cause| entered.get(&cause)).map(|at| at.saturating_add(1));
        // The later events of the node stay behind it.
        let at: &mut i64 = latest.entry(event.node).or_default();
        *at = event.unix_microseconds.max(*at).max(after_cause.unwrap_or_default());
        event.unix_microseconds = *at;
    }
    events.sort_by_key(|event| event.unix_microseconds);
}

#[cfg(test)]
mod tests {
    use super::super::node::Histogram;
    use super::super::sample::{cluster_of, healthy_members};
    use super::*;

    #[test]
    fn lag_is_what_the_leader_knows_also_of_a_member_that_is_down() {
        let mut members = healthy_members(3);
        members[0].overview.as_mut().unwrap().followers[1].match_index = 60;
        members[2].overview = None;
        let lags: Vec<_> = cluster_of(members).members.iter().map(|it| it.lag_entries).collect();
        assert_eq!(lags, [None, Some(0), Some(40)]);
    }

    #[test]
    fn member_that_has_acknowledged_nothing_does_not_lack_the_whole_log() {
        let mut members = healthy_members(3);
        members[0]
            .overview
            .as_mut()
            .unwrap()
            .followers
            .iter_mut()
            .for_each(|it| it.match_index = 0);
        members[1].last_commit_index = Some(70);
        members[2].overview = None;
        let lags: Vec<_> = cluster_of(members).members.iter().map(|it| it.lag_entries).collect();
        assert_eq!(lags, [None, Some(30), None]);
    }

    /// Followers that forward commands measure them.
    #[test]
    fn write_time_covers_the_commands_of_all_members() {
        let mut members = healthy_members(2);
        for (member, counts) in members.iter_mut().zip([[10, 0], [0, 10]]) {
            let (bounds_microseconds, counts) = (vec![1000, 2000], counts.to_vec());
            member.figures.write_times = Some(Histogram { bounds_microseconds, counts });
        }
        let time = cluster_of(members).write_time.unwrap();
        assert_eq!((time.p50_milliseconds, time.p99_milliseconds.round()), (1.0, 2.0));
    }

    #[test]
    fn append_is_not_shown_before_the_election_of_its_sender() {
        let event = |node, unix_microseconds, kind: &str, role: &str| {
            let (kind, role) = (kind.to_owned(), role.to_owned());
            ProtocolEvent {
                node,
                unix_microseconds,
                kind,
                role,
                received_from: Some(1),
                ..<_>::default()
            }
        };
        let mut events = [
            event(1, 30, "role", "leader"),
            event(2, 10, "append", "follower"),
            event(2, 20, "snapshot", "follower"),
        ];
        put_in_order(&mut events);
        assert_eq!(events.map(|event| event.kind), ["role", "append", "snapshot"]);
    }

    #[test]
    fn leader_of_an_earlier_term_is_not_the_leader() {
        let mut members = healthy_members(3);
        let stale = members[2].overview.as_mut().unwrap();
        (stale.role, stale.term, stale.leader) = ("leader".to_owned(), 1, Some(3));
        assert_eq!(cluster_of(members).leader, Some(1));
    }
}
