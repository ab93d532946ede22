//! The state of a host at one moment, which all pages and calls share.

use std::time::Duration;

use raft_server_groups::{Finding, GroupHost, GroupReport, HostReport, MemberReport};
use raft_server_node::{Health, ProblemKind};
use raft_server_protocol::wire::GroupOrder;
use tokio::time::Instant;

use crate::overview::{GroupOverview, HostFigures, NOTABLE_MAX};

#[derive(Debug)]
pub(super) struct Sample {
    pub(super) at: Instant,
    pub(super) report: HostReport,
    /// With the rates since the sample before.
    pub(super) groups: Vec<GroupOverview>,
    notable: Vec<GroupOverview>,
}

impl Sample {
    pub(super) async fn take(host: &GroupHost, earlier: Option<&Self>) -> Self {
        let (report, at) = (host.report().await, Instant::now());
        let overview = |now: &GroupReport| {
            let before = earlier.and_then(|earlier| {
                let groups = &earlier.report.groups;
                let place = groups.binary_search_by_key(&now.group, |it| it.group).ok()?;
                Some((groups[place].member.as_ref()?, at.duration_since(earlier.at)))
            });
            let stopped =
                || GroupOverview { problem: Some("stopped".to_owned()), ..<_>::default() };
            let figures = now.member.as_ref().map_or_else(stopped, |it| of_member(it, before));
            GroupOverview { group: now.group.get(), host: report.explanation.node.get(), ..figures }
        };
        let groups: Vec<_> = report.groups.iter().map(overview).collect();
        let notable = GroupOverview::first(&groups, GroupOrder::Load, NOTABLE_MAX);
        Self { at, report, groups, notable }
    }

    /// Why the host is not ready. A few groups without a quorum must not take all their hosts out of service.
    pub(super) fn unreadiness(&self) -> Option<String> {
        let holds_up = |it: &&Finding| {
            matches!(it, Finding::Stopped(_) | Finding::NotRecovered(_) | Finding::Recovering(_))
        };
        let status = &self.report.status;
        let (groups, unserved) =
            (status.groups, status.groups - status.running + self.report.leaderless());
        self.report.explanation.findings.iter().find(holds_up).map(ToString::to_string).or_else(
            || {
                (unserved > groups / 2)
                    .then(|| format!("{unserved} of {groups} groups are stopped or know no leader"))
            },
        )
    }

    /// What needs attention, beside what the figures show.
    pub(super) fn problem(&self) -> Option<String> {
        let is_stalled =
            |it: &&MemberReport| it.problems.iter().any(|it| it.kind == ProblemKind::Stalled);
        let stalled = self.report.members().filter(is_stalled).count();
        let mut findings = self.report.explanation.findings.iter();
        self.unreadiness()
            .or_else(|| self.report.is_low_on_space.then(|| Health::LowOnSpace.to_string()))
            .or_else(|| {
                (stalled > 0).then(|| format!("{stalled} of its state machines make no progress"))
            })
            .or_else(|| {
                findings
                    .find(|it| {
                        matches!(
                            it,
                            Finding::GroupProblem(..)
                                | Finding::UnrelatedShard { .. }
                                | Finding::ReplacedShard { .. }
                        )
                    })
                    .map(ToString::to_string)
            })
    }

    pub(super) fn figures(&self, started: Instant) -> HostFigures {
        let (report, status) = (&self.report, &self.report.status);
        let lags = report.members().filter_map(|it| it.follower_lag_entries);
        HostFigures {
            groups: status.groups as u64,
            running: status.running as u64,
            leading: status.leading as u64,
            asleep: status.asleep as u64,
            leaderless: report.leaderless() as u64,
            under_replicated: report.under_replicated() as u64,
            is_draining: status.is_draining,
            writes: report.counters.proposal_time.count,
            counted_at_milliseconds: milliseconds(self.at.duration_since(started)),
            lag_entries: lags.clone().max().zip(lags.min()).map(Into::into),
            notable: self.notable.clone(),
        }
    }
}

fn of_member(member: &MemberReport, earlier: Option<(&MemberReport, Duration)>) -> GroupOverview {
    let rate = |count: fn(&MemberReport) -> u64| {
        let Some((earlier, elapsed)) = earlier else { return 0 };
        let added = count(member).saturating_sub(count(earlier));
        added.saturating_mul(1_000).div_ceil(milliseconds(elapsed).max(1))
    };
    GroupOverview {
        leader: member.leadership.leader.map(|leader| leader.get()),
        voters: member.voters.iter().map(|voter| voter.get()).collect(),
        problem: problem_of(member),
        is_asleep: member.is_asleep,
        writes_per_second: rate(|it| it.applied_entries),
        reads_per_second: rate(|it| it.reads),
        log_bytes: member.log_bytes,
        snapshot_bytes: member.snapshot_bytes,
        lag_entries: member.apply_lag_entries.max(member.follower_lag_entries.unwrap_or(0)),
        ..GroupOverview::default()
    }
}

/// Scripts know some problems by a short name.
fn problem_of(member: &MemberReport) -> Option<String> {
    let has = |kind| member.problems.iter().any(|it| it.kind == kind);
    let names = [
        (member.is_removed, "removed"),
        (has(ProblemKind::Stalled), "stalled"),
        (has(ProblemKind::NoLeader), "no leader"),
        (!member.is_current, "no response"),
    ];
    let name = names.into_iter().find(|(holds, _)| *holds).map(|(_, name)| name.to_owned());
    name.or_else(|| member.problems.first().map(ToString::to_string))
}

fn milliseconds(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}
