//! The settings of the cluster with their values.

use std::time::Duration;

use raft_core::{ClusterSettings, CommitNotification, LeasePolicy, Settings};

use super::retention::Retention;
use super::value::SettingValue::{self, Boolean, Bytes, Duration as Time, Number};
use crate::commands::{Rules, SessionLimit, SessionLimits};

/// A setting that the cluster can replicate.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ReplicatedSetting {
    /// Its name in a configuration file.
    pub name: &'static str,
    /// The value in force at one node.
    pub value: SettingValue,
    /// The value in the log of the cluster. `None` leaves each node the value of its configuration,
    /// or the key-value store its default.
    pub replicated: Option<SettingValue>,
}

/// Every setting of the nodes that the cluster can replicate. `in_force` are the settings of a node with those of
/// the cluster in their place.
#[must_use]
pub fn settings(in_force: &Settings, cluster: &ClusterSettings) -> Vec<ReplicatedSetting> {
    // A field that is added to the core needs a name here.
    let &ClusterSettings {
        election_timeout_min,
        heartbeat_interval,
        pre_vote,
        check_quorum,
        lease,
        commit_notification,
        kept_entries_max,
        kept_bytes_max,
        follower_bytes_max,
        snapshot_bytes_max,
        append_entries_max,
        append_bytes_max,
        command_bytes_max,
    } = cluster;
    let setting = |name, value, replicated| ReplicatedSetting { name, value, replicated };
    let time =
        |name, value, replicated: Option<_>| setting(name, Time(value), replicated.map(Time));
    let flag =
        |name, value, replicated: Option<_>| setting(name, Boolean(value), replicated.map(Boolean));
    let bytes =
        |name, value, replicated: Option<_>| setting(name, Bytes(value), replicated.map(Bytes));
    let number =
        |name, value, replicated: Option<_>| setting(name, Number(value), replicated.map(Number));
    let at_once = |notification| notification == CommitNotification::Immediate;
    let drift = lease.and_then(|policy| match policy {
        LeasePolicy::On(lease) => Some(lease.clock_drift_max),
        LeasePolicy::Off => None,
    });
    let lease = lease.map(|policy| matches!(policy, LeasePolicy::On(_)));
    let (limits, kept) = (&in_force.limits, &in_force.compaction);
    vec![
        time("election_timeout", in_force.election_timeout_min, election_timeout_min),
        time("heartbeat_interval", in_force.heartbeat_interval, heartbeat_interval),
        flag("pre_vote", in_force.pre_vote, pre_vote),
        flag("check_quorum", in_force.check_quorum, check_quorum),
        flag(
            "commit_at_once",
            at_once(in_force.commit_notification),
            commit_notification.map(at_once),
        ),
        flag("lease", in_force.lease.is_some(), lease),
        time("lease_clock_drift_max", drift_in_force(in_force), drift),
        number(
            "limit_append_entries",
            limits.append_entries_max as u64,
            append_entries_max.map(u64::from),
        ),
        bytes("limit_append_bytes", limits.append_bytes_max, append_bytes_max),
        bytes("limit_command_bytes", limits.command_bytes_max, command_bytes_max),
        number("compaction_kept_entries", kept.kept_entries_max, kept_entries_max),
        bytes("compaction_kept_bytes", kept.kept_bytes_max, kept_bytes_max),
        bytes("compaction_follower_bytes", kept.follower_bytes_max, follower_bytes_max),
        bytes("compaction_snapshot_bytes", kept.snapshot_bytes_max, snapshot_bytes_max),
    ]
}

/// The settings of the key-value store, which its own commands change: they decide outcomes, and no
/// node has values of its own.
#[must_use]
pub fn store_settings(limits: &SessionLimits) -> Vec<ReplicatedSetting> {
    let SessionLimits { sessions_max, idle_entries_max } = *limits;
    let sessions_default = Rules::CURRENT.sessions_max as u64;
    let rows = [
        (SessionLimit::Sessions, sessions_max, sessions_default),
        (SessionLimit::IdleEntries, idle_entries_max, 0),
    ];
    let setting = |(limit, changed, default): (SessionLimit, Option<u64>, u64)| ReplicatedSetting {
        name: limit.name(),
        value: Number(changed.unwrap_or(default)),
        replicated: changed.map(Number),
    };
    rows.map(setting).into()
}

/// The settings of automatic compaction. One retention is in force, so at least one of them is zero.
#[must_use]
pub fn retention_settings(own: Retention, cluster: Option<Retention>) -> [ReplicatedSetting; 2] {
    let (time, revisions) = match cluster.unwrap_or(own) {
        Retention::Period(time) => (time, 0),
        Retention::Revisions(revisions) => (Duration::ZERO, revisions),
    };
    let [by_time, by_revisions] = Retention::NAMES;
    [(by_time, Time(time)), (by_revisions, Number(revisions))]
        .map(|(name, value)| ReplicatedSetting { name, value, replicated: cluster.map(|_| value) })
}

/// The names of all settings that the cluster can replicate, each with a value of its kind.
pub fn names_and_kinds() -> impl Iterator<Item = (&'static str, SettingValue)> {
    let of_nodes = settings(&Settings::default(), &ClusterSettings::NONE);
    let all = of_nodes.into_iter().chain(store_settings(&SessionLimits::default()));
    let all = all.chain(retention_settings(Retention::ALL, None));
    all.map(|setting| (setting.name, setting.value))
}

/// The names of all settings that the cluster can replicate.
#[must_use]
pub fn names() -> Vec<&'static str> {
    names_and_kinds().map(|(name, _)| name).collect()
}

/// The limit of sessions of this name.
#[must_use]
pub fn session_limit(name: &str) -> Option<SessionLimit> {
    [SessionLimit::Sessions, SessionLimit::IdleEntries].into_iter().find(|it| it.name() == name)
}

/// The clock drift that leases allow for; without leases, the one that they would have by default.
pub(super) fn drift_in_force(in_force: &Settings) -> Duration {
    match in_force.lease {
        Some(lease) => lease.clock_drift_max,
        None => in_force.election_timeout_min / 10,
    }
}
