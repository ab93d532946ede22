//! Maps the settings of the algorithm onto those of `raft-core`, and checks its rules.

use std::time::Duration;

use raft_core::{
    ApplyFailurePolicy, CommitNotification, FirstElection, FollowerProposals, FollowerReads,
    LeaseSettings, Limits, Settings as RaftSettings,
};
use raft_transport_quic::FRAME_BYTES_MAX_DEFAULT;

use super::compaction::compaction;
use super::etcd_limits;
use super::findings::{Findings, Problem, Warning};
use crate::config::defaults::FORWARD_WRITES;
use crate::config::settings::Settings;

/// Several round trips of a local network. On a slower one every voter gets each round, the nearest ones first.
const THRIFTY_ROUND_TIMEOUT: Duration = Duration::from_millis(3);

/// The settings of the algorithm; those that are not set have the defaults of `raft-core`.
pub(super) fn raft(settings: &Settings, findings: &mut Findings) -> RaftSettings {
    let mut raft = mapped(settings);
    raft.compaction = compaction(settings, findings);
    findings.problems.extend(raft.violations().into_iter().map(|rule| Problem::Raft(rule.into())));
    findings.problems.extend(above_frame(&raft.limits));
    let (heartbeat, election) = (raft.heartbeat_interval, raft.election_timeout_min);
    if heartbeat.saturating_mul(3) <= election && heartbeat.saturating_mul(5) > election {
        findings.warnings.push(Warning::ShortElectionTimeout { election, heartbeat });
    }
    raft
}

fn mapped(settings: &Settings) -> RaftSettings {
    let mut raft = RaftSettings::default();
    set(&mut raft.election_timeout_min, settings.election_timeout.map(|span| span.0));
    set(&mut raft.heartbeat_interval, settings.heartbeat_interval.map(|span| span.0));
    raft.storage_stall_timeout = settings.storage_stall_timeout.map(|span| span.0);
    set(&mut raft.pre_vote, settings.pre_vote);
    set(&mut raft.check_quorum, settings.check_quorum);
    raft.follower_reads = FollowerReads::ReadIndex;
    raft.urgent_heartbeats = true;
    raft.thrifty_round_timeout = Some(THRIFTY_ROUND_TIMEOUT);
    raft.read_requests_confirm = true;
    raft.awaits_outcomes = true;
    if settings.forward_writes.unwrap_or(FORWARD_WRITES) {
        raft.follower_proposals = FollowerProposals::Forward;
    }
    if settings.majority_bootstrap == Some(true) {
        raft.first_election = FirstElection::Majority;
    }
    if settings.lease == Some(true) {
        let drift = settings.lease_clock_drift_max.map(|span| span.0);
        let clock_drift_max = drift.unwrap_or(raft.election_timeout_min / 10);
        raft.lease = Some(LeaseSettings { clock_drift_max });
    }
    if let Some(at_once) = settings.commit_at_once {
        raft.commit_notification =
            if at_once { CommitNotification::Immediate } else { CommitNotification::NextMessage };
    }
    if let Some(idempotent) = settings.commands_idempotent {
        raft.apply_failure =
            if idempotent { ApplyFailurePolicy::Retry } else { ApplyFailurePolicy::Halt };
    }
    let limits = &mut raft.limits;
    set(&mut limits.append_entries_max, settings.limit_append_entries);
    set(&mut limits.append_bytes_max, settings.limit_append_bytes.map(|size| size.0));
    set(&mut limits.inflight_appends_max, settings.limit_inflight_appends);
    set(&mut limits.inflight_bytes_max, settings.limit_inflight_bytes.map(|size| size.0));
    limits.command_bytes_max = limits.command_bytes_max.max(etcd_limits::command_bytes(settings));
    set(&mut limits.command_bytes_max, settings.limit_command_bytes.map(|size| size.0));
    set(&mut limits.unapplied_bytes_max, settings.limit_unapplied_bytes.map(|size| size.0));
    set(&mut limits.tail_bytes_max, settings.limit_tail_bytes.map(|size| size.0));
    raft
}

fn set<T>(target: &mut T, value: Option<T>) {
    if let Some(value) = value {
        *target = value;
    }
}

/// The limits that permit append messages longer than a frame of the transport.
fn above_frame(limits: &Limits) -> Vec<Problem> {
    let frame_bytes_max = u64::from(FRAME_BYTES_MAX_DEFAULT);
    let (mut appends, mut commands) = (*limits, *limits);
    appends.command_bytes_max = 0;
    commands.append_bytes_max = 0;
    let checked = [
        ("limit_append_bytes", limits.append_bytes_max, appends),
        ("limit_command_bytes", limits.command_bytes_max, commands),
    ];
    let problem = |(key, value, alone): (&'static str, u64, Limits)| {
        let excess = alone.message_bytes_max().saturating_sub(frame_bytes_max);
        let value_max = value.saturating_sub(excess);
        (excess > 0).then_some(Problem::AboveFrame { key, value, value_max })
    };
    checked.into_iter().filter_map(problem).collect()
}

#[cfg(test)]
mod tests {
    use raft_server_protocol::settings::BrokenRule;

    use super::*;
    use crate::config::quantity::Size;
    use crate::config::settings::KEYS;

    /// A message must name a key of the file, not a name of `raft-core`.
    #[test]
    fn zero_limits_are_reported_with_their_keys() {
        let settings = Settings {
            limit_append_entries: Some(0),
            limit_append_bytes: Some(Size(0)),
            limit_inflight_appends: Some(0),
            limit_inflight_bytes: Some(Size(0)),
            limit_command_bytes: Some(Size(0)),
            limit_unapplied_bytes: Some(Size(0)),
            limit_tail_bytes: Some(Size(0)),
            ..Settings::default()
        };
        let mut findings = Findings::default();
        raft(&settings, &mut findings);
        let keys: Vec<_> = findings
            .problems
            .iter()
            .filter_map(|problem| {
                if let Problem::Raft(BrokenRule::Zero(key)) = problem { Some(*key) } else { None }
            })
            .collect();
        assert_eq!(keys.len(), 7, "{keys:?}");
        assert!(keys.iter().all(|key| KEYS.contains(key)), "{keys:?}");
    }
}
