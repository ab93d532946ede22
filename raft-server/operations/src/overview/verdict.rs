//! The state of a cluster in one line.

use raft_server_node::Problem;
use raft_server_port::admin::{ONE_FULL_COPY, WITNESS_LEADS};
use serde::Serialize;

use super::member::MemberOverview;

/// The lag from which a member counts as behind, as for `/readyz`.
const LAG_ENTRIES_MAX: u64 = 10_000;

/// Whether the cluster works, and the most urgent reason if it needs attention.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct Verdict {
    pub level: Level,
    pub text: String,
}

/// How urgent a verdict is.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Level {
    /// Nothing is to be done.
    Healthy,
    /// The cluster accepts writes, and a member needs attention or time.
    Degraded,
    /// The cluster accepts no writes.
    Unavailable,
}

impl Level {
    /// The name, as the first word of a line.
    pub const fn title(self) -> &'static str {
        match self {
            Self::Healthy => "Healthy",
            Self::Degraded => "Degraded",
            Self::Unavailable => "Unavailable",
        }
    }
}

impl Verdict {
    pub(super) fn of(members: &[MemberOverview], leader: Option<u64>) -> Self {
        let voters =
            || members.iter().filter(|member| matches!(&*member.listed.part, "voter" | "witness"));
        let responding = voters().filter(|member| member.overview.is_some()).count();
        let (all, needed) = (voters().count(), voters().count() / 2 + 1);
        let quorum = format!("voters that respond: {responding} of {all}, needed: {needed}");
        let verdict = |level, text| Self { level, text };
        if members.iter().all(|member| member.overview.is_none()) {
            return verdict(Level::Unavailable, "no node responds".to_owned());
        }
        let Some(leader) = leader else {
            let why = if all == 0 { "the nodes that respond wait to be added" } else { &quorum };
            let has_witness = voters().any(|it| it.listed.part == "witness");
            let further = if has_witness { ", including an up-to-date full member" } else { "" };
            return verdict(Level::Unavailable, format!("no leader; {why}{further}"));
        };
        let leading = members.iter().find(|member| member.listed.node == leader);
        if leading.is_some_and(|it| it.listed.part == "witness") {
            return verdict(Level::Unavailable, WITNESS_LEADS.to_owned());
        }
        if leading.and_then(|member| member.overview.as_ref()?.disk).is_some_and(|it| it.is_low) {
            let text = format!("the leader, node {leader}, refuses writes: its disk is full");
            return verdict(Level::Unavailable, text);
        }
        // A leader without `check_quorum` stays one. Members that do not respond here may still respond to it.
        let followers =
            leading.and_then(|it| it.overview.as_ref()).map_or(&[][..], |it| &it.followers);
        let is_lost = |node| followers.iter().any(|it| it.node == node && it.is_disconnected);
        let reached = voters().filter(|voter| !is_lost(voter.listed.node)).count();
        if all > 0 && reached < needed {
            let text = format!(
                "the leader, node {leader}, reaches {reached} of {all} voters, and needs {needed}"
            );
            return verdict(Level::Unavailable, text);
        }
        let of_leader = leading.and_then(|it| it.overview.as_ref()?.problem.as_ref());
        if let Some(problem) = of_leader.filter(|it| it.starts_with(Problem::COMMIT_STALLED)) {
            return verdict(Level::Unavailable, problem.clone());
        }
        if leading.and_then(|it| it.overview.as_ref()?.full_copies).is_some_and(|it| it < 2) {
            let cause = silent(members).or_else(|| members.iter().find_map(trouble));
            let cause = cause.map(|it| format!("; {it}")).unwrap_or_default();
            return verdict(Level::Degraded, format!("{ONE_FULL_COPY}{cause}"));
        }
        if let Some(silent) = silent(members) {
            let text = match responding.checked_sub(needed) {
                Some(0) => format!("{silent}; the failure of another voter stops the cluster"),
                Some(_) | None => format!("{silent}; {quorum}"),
            };
            return verdict(Level::Degraded, text);
        }
        let mut troubles = members.iter().filter_map(trouble);
        if let Some(first) = troubles.next() {
            let text = match troubles.count() {
                0 => first,
                1 => format!("{first}; 1 more member needs attention"),
                more => format!("{first}; {more} more members need attention"),
            };
            return verdict(Level::Degraded, text);
        }
        let spare = match all.saturating_sub(needed) {
            0 => "no voter may fail".to_owned(),
            spare => format!("{spare} of {all} voters may fail"),
        };
        verdict(Level::Healthy, format!("node {leader} leads and every member responds; {spare}"))
    }

    /// The verdict on hosts of many groups, of which at least one responds.
    pub(super) fn of_hosts(members: &[MemberOverview]) -> Self {
        let hosts = || members.iter().filter_map(MemberOverview::host);
        let led = hosts().map(|host| host.leading).fold(0, u64::saturating_add);
        let troubles = members.iter().filter_map(|it| trouble(it).or_else(|| trouble_of_host(it)));
        let reasons: Vec<_> = silent(members).into_iter().chain(troubles).take(2).collect();
        if reasons.is_empty() {
            let text = format!("every host responds; groups with a leader: {led}");
            return Self { level: Level::Healthy, text };
        }
        let serves =
            hosts().any(|it| it.running > it.leaderless) || hosts().all(|it| it.groups == 0);
        Self {
            level: if serves { Level::Degraded } else { Level::Unavailable },
            text: reasons.join("; "),
        }
    }
}

fn trouble_of_host(member: &MemberOverview) -> Option<String> {
    let (node, host) = (member.listed.node, member.host()?);
    let stopped = host.groups.saturating_sub(host.running);
    Some(if host.leaderless > 0 {
        format!("node {node} knows no leader in {} of its groups", host.leaderless)
    } else if stopped > 0 {
        format!("node {node} does not run {stopped} of its groups")
    } else if host.under_replicated > 0 {
        format!(
            "node {node} misses a voter in {} of the groups that it leads",
            host.under_replicated
        )
    } else if host.is_draining {
        format!("node {node} accepts no leadership until it is resumed")
    } else {
        return None;
    })
}

/// Names the members that do not respond, if there are any.
fn silent(members: &[MemberOverview]) -> Option<String> {
    let silent = members.iter().filter(|member| member.overview.is_none());
    let nodes: Vec<_> = silent.map(|member| member.listed.node.to_string()).collect();
    Some(match nodes.split_last()? {
        (only, []) => format!("node {only} does not respond"),
        (last, others) => format!("nodes {} and {last} do not respond", others.join(", ")),
    })
}

/// The most urgent trouble of a member that responds.
fn trouble(member: &MemberOverview) -> Option<String> {
    let (node, overview) = (member.listed.node, member.overview.as_ref()?);
    Some(if let Some(transfer) = member.transfer {
        format!("node {node} catches up from a snapshot: {} % received", transfer.percent())
    } else if member.needs_snapshot {
        format!("node {node} catches up from a snapshot")
    } else if overview.disk.is_some_and(|disk| disk.is_low) {
        format!("the disk of node {node} is nearly full")
    } else if let Some(problem) = overview.problem.as_ref().filter(|it| *it != ONE_FULL_COPY) {
        format!("node {node}: {problem}")
    } else if let Some(lag) = member.lag_entries.filter(|&lag| lag > LAG_ENTRIES_MAX) {
        format!("node {node} is {lag} entries behind")
    } else if overview.certificate_expires_soon {
        format!("the certificate of node {node} must be renewed")
    } else {
        return None;
    })
}

#[cfg(test)]
mod tests {
    use super::super::node::{Disk, NodeOverview, Transfer};
    use super::super::sample::{cluster_of, healthy_members};

    /// The verdict on a healthy cluster after a change of the overviews.
    fn verdict(count: u64, down: &[usize], change: impl Fn(&mut NodeOverview)) -> String {
        let mut members = healthy_members(count);
        members.iter_mut().filter_map(|member| member.overview.as_mut()).for_each(change);
        down.iter().for_each(|node| members[node - 1].overview = None);
        let verdict = cluster_of(members).verdict;
        format!("{}: {}", verdict.level.title(), verdict.text)
    }

    #[test]
    fn verdict_says_how_many_voters_may_still_fail() {
        let found = [
            verdict(1, &[], |_| ()),
            verdict(5, &[], |_| ()),
            verdict(3, &[3], |_| ()),
            verdict(9, &[2, 4, 9], |_| ()),
            verdict(3, &[1, 2], |node| node.leader = None),
            verdict(3, &[2, 3], |node| {
                node.followers.iter_mut().for_each(|it| it.is_disconnected = true)
            }),
        ];
        let expected = [
            "Healthy: node 1 leads and every member responds; no voter may fail",
            "Healthy: node 1 leads and every member responds; 2 of 5 voters may fail",
            "Degraded: node 3 does not respond; the failure of another voter stops the cluster",
            "Degraded: nodes 2, 4 and 9 do not respond; voters that respond: 6 of 9, needed: 5",
            "Unavailable: no leader; voters that respond: 1 of 3, needed: 2",
            "Unavailable: the leader, node 1, reaches 1 of 3 voters, and needs 2",
        ];
        assert_eq!(found, expected);
    }

    #[test]
    fn verdict_names_the_trouble_of_a_member() {
        let full = |id| {
            move |node: &mut NodeOverview| {
                node.disk = Some(Disk { is_low: node.node == id, ..Disk::default() });
            }
        };
        let transfer = Transfer { from: 1, to: 3, bytes: 45, size_bytes: 100 };
        let found = [
            verdict(3, &[], full(1)),
            verdict(3, &[2], |node| {
                node.problem = Some("writes are not committed: node 3 lacks them".to_owned());
            }),
            verdict(3, &[], full(2)),
            verdict(3, &[], |node| node.transfers = vec![transfer]),
            verdict(2, &[], |node| node.log.last_index = 20_100),
            verdict(3, &[], |node| node.certificate_expires_soon = true),
        ];
        let expected = [
            "Unavailable: the leader, node 1, refuses writes: its disk is full",
            "Unavailable: writes are not committed: node 3 lacks them",
            "Degraded: the disk of node 2 is nearly full",
            "Degraded: node 3 catches up from a snapshot: 45 % received",
            "Degraded: node 2 is 20000 entries behind",
            "Degraded: the certificate of node 1 must be renewed; 2 more members need attention",
        ];
        assert_eq!(found, expected);
    }
}
