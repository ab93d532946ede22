//! Changes of the settings of the cluster, by name.

use std::time::Duration;

use raft_core::{ClusterSettings, CommitNotification, LeasePolicy, LeaseSettings, Settings};
use serde::{Deserialize, Serialize};

use super::retention::Retention;
use super::rule::BrokenRule;
use super::table::{drift_in_force, names, session_limit};
use super::value::SettingValue;

/// A change of one setting.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SettingChange {
    /// Its name in a configuration file.
    pub name: String,
    /// The new value for the whole cluster. `None` leaves each node the value of its configuration.
    pub value: Option<SettingValue>,
}

/// Why settings cannot be changed as requested. Nothing was changed.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SettingError {
    /// The cluster replicates no setting of this name.
    #[error("the cluster has no setting `{name}`{}", hint(*nearest))]
    Unknown {
        /// The name.
        name: String,
        /// The setting whose name is most similar, if one is.
        nearest: Option<&'static str>,
    },
    /// The value is of another kind.
    #[error("{name} needs {expected}, not {found}")]
    Kind {
        /// The setting.
        name: String,
        /// What it needs.
        expected: &'static str,
        /// What the value is.
        found: &'static str,
    },
    /// The value is above what the setting can hold.
    #[error("{name} is {value}, but must be at most {value_max}")]
    TooLarge {
        /// The setting.
        name: String,
        /// The value.
        value: u64,
        /// The highest value.
        value_max: u64,
    },
    /// A command of the key-value store changes it.
    #[error("{0} is a limit of the key-value store: the command `ChangeSessionLimits` changes it")]
    OfStore(&'static str),
    /// Leases are off for the cluster, or each node decides about them.
    #[error(
        "lease_clock_drift_max has an effect only with leases: set lease=true in the same change"
    )]
    DriftWithoutLease,
    /// The key-value store has the retention, and the membership the other settings.
    #[error(
        "auto_compaction_period and auto_compaction_revisions have no version, and are changed in a command of \
         their own"
    )]
    RetentionWithOthers,
    /// One retention is in force.
    #[error(
        "auto_compaction_period and auto_compaction_revisions replace each other: set one of them"
    )]
    TwoRetentions,
    /// The settings would contradict each other.
    #[error(transparent)]
    Rule(#[from] BrokenRule),
}

fn hint(nearest: Option<&'static str>) -> String {
    match nearest {
        Some(nearest) => format!("; did you mean `{nearest}`?"),
        None => format!("; it has {}", names().join(", ")),
    }
}

/// The valid name that is most similar to a mistyped one, if one is similar.
#[must_use]
pub fn nearest(mistyped: &str, valid: &[&'static str]) -> Option<&'static str> {
    let normal = mistyped.replace('-', "_").to_lowercase();
    valid
        .iter()
        .map(|name| (strsim::jaro_winkler(&normal, name), *name))
        .filter(|(similarity, _)| *similarity > 0.8)
        .max_by(|left, right| left.0.total_cmp(&right.0))
        .map(|(_, name)| name)
}

/// Makes the changes, all or none. `in_force` are the settings in force at the node that makes them.
pub fn change(
    changes: &[SettingChange],
    in_force: &Settings,
    cluster: &mut ClusterSettings,
) -> Result<(), SettingError> {
    let mut changed = cluster.clone();
    for change in changes {
        change.apply(&mut changed)?;
    }
    change_lease(changes, in_force, &mut changed)?;
    // The core does not know this rule: budgets that break it have no effect, and harm nothing.
    let policy = in_force.overridden_by(&changed).compaction;
    if let Some(&rule) = BrokenRule::of_compaction(&policy).first() {
        return Err(rule.into());
    }
    *cluster = changed;
    Ok(())
}

/// The retention of the cluster after changes of it, which is absent after a reset. `None` if they are changes of
/// other settings.
pub fn retention_change(
    changes: &[SettingChange],
) -> Option<Result<Option<Retention>, SettingError>> {
    let after = |before: Option<Retention>, change: &SettingChange| {
        let set = match Retention::NAMES.iter().position(|name| *name == change.name) {
            Some(0) => change.duration()?.map(Retention::Period),
            Some(_) => change.number()?.map(Retention::Revisions),
            None => return Err(SettingError::RetentionWithOthers),
        };
        match [before, set].map(|it| it.filter(|it| !it.keeps_all())) {
            [Some(_), Some(_)] => Err(SettingError::TwoRetentions),
            [Some(_), None] => Ok(before),
            [None, _] => Ok(set.or(before)),
        }
    };
    let has_one = changes.iter().any(|change| Retention::NAMES.contains(&change.name.as_str()));
    has_one.then(|| changes.iter().try_fold(None, after))
}

impl SettingChange {
    fn apply(&self, cluster: &mut ClusterSettings) -> Result<(), SettingError> {
        match self.name.as_str() {
            "election_timeout" => cluster.election_timeout_min = self.duration()?,
            "heartbeat_interval" => cluster.heartbeat_interval = self.duration()?,
            "pre_vote" => cluster.pre_vote = self.boolean()?,
            "check_quorum" => cluster.check_quorum = self.boolean()?,
            "commit_at_once" => {
                cluster.commit_notification = self.boolean()?.map(|at_once| match at_once {
                    true => CommitNotification::Immediate,
                    false => CommitNotification::NextMessage,
                });
            }
            // One setting of the core: `change_lease` changes it.
            "lease" | "lease_clock_drift_max" => {}
            "limit_append_entries" => cluster.append_entries_max = self.small_number()?,
            "limit_append_bytes" => cluster.append_bytes_max = self.bytes()?,
            "limit_command_bytes" => cluster.command_bytes_max = self.bytes()?,
            "compaction_kept_entries" => cluster.kept_entries_max = self.number()?,
            "compaction_kept_bytes" => cluster.kept_bytes_max = self.bytes()?,
            "compaction_follower_bytes" => cluster.follower_bytes_max = self.bytes()?,
            "compaction_snapshot_bytes" => cluster.snapshot_bytes_max = self.bytes()?,
            unknown => {
                if let Some(limit) = session_limit(unknown) {
                    return Err(SettingError::OfStore(limit.name()));
                }
                let nearest = nearest(unknown, &names());
                return Err(SettingError::Unknown { name: unknown.to_owned(), nearest });
            }
        }
        Ok(())
    }

    fn duration(&self) -> Result<Option<Duration>, SettingError> {
        match self.value {
            Some(SettingValue::Duration(duration)) => Ok(Some(duration)),
            None => Ok(None),
            Some(other) => Err(self.kind(SettingValue::Duration(Duration::ZERO), other)),
        }
    }

    fn boolean(&self) -> Result<Option<bool>, SettingError> {
        match self.value {
            Some(SettingValue::Boolean(is_on)) => Ok(Some(is_on)),
            None => Ok(None),
            Some(other) => Err(self.kind(SettingValue::Boolean(false), other)),
        }
    }

    fn bytes(&self) -> Result<Option<u64>, SettingError> {
        match self.value {
            Some(SettingValue::Bytes(bytes)) => Ok(Some(bytes)),
            None => Ok(None),
            Some(other) => Err(self.kind(SettingValue::Bytes(0), other)),
        }
    }

    fn number(&self) -> Result<Option<u64>, SettingError> {
        match self.value {
            Some(SettingValue::Number(number)) => Ok(Some(number)),
            None => Ok(None),
            Some(other) => Err(self.kind(SettingValue::Number(0), other)),
        }
    }

    fn small_number(&self) -> Result<Option<u32>, SettingError> {
        let Some(value) = self.number()? else { return Ok(None) };
        let value_max = u32::MAX.into();
        let too_large = |_| SettingError::TooLarge { name: self.name.clone(), value, value_max };
        u32::try_from(value).map(Some).map_err(too_large)
    }

    fn kind(&self, expected: SettingValue, found: SettingValue) -> SettingError {
        let (expected, found) = (expected.kind(), found.kind());
        SettingError::Kind { name: self.name.clone(), expected, found }
    }
}

/// Whether leases are on, and their clock drift, are two settings for operators and one of the core.
fn change_lease(
    changes: &[SettingChange],
    in_force: &Settings,
    cluster: &mut ClusterSettings,
) -> Result<(), SettingError> {
    let last = |name: &str| changes.iter().rev().find(|change| change.name == name);
    let (lease, drift) = (last("lease"), last("lease_clock_drift_max"));
    if lease.is_none() && drift.is_none() {
        return Ok(());
    }
    let is_on = match lease {
        Some(change) => change.boolean()?,
        None => cluster.lease.map(|policy| matches!(policy, LeasePolicy::On(_))),
    };
    let wanted = drift.map(SettingChange::duration).transpose()?;
    cluster.lease = match (is_on, wanted) {
        (Some(true), wanted) => {
            let election = cluster.election_timeout_min.unwrap_or(in_force.election_timeout_min);
            let clock_drift_max = match wanted {
                Some(Some(drift)) => drift,
                None if in_force.lease.is_some() => drift_in_force(in_force),
                Some(None) | None => election / 10,
            };
            Some(LeasePolicy::On(LeaseSettings { clock_drift_max }))
        }
        (Some(false) | None, Some(Some(_))) => return Err(SettingError::DriftWithoutLease),
        (Some(false), Some(None) | None) => Some(LeasePolicy::Off),
        (None, Some(None) | None) => None,
    };
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::table::settings;
    use super::*;
    use crate::commands::SessionLimit;

    fn set(name: &str, value: SettingValue) -> SettingChange {
        SettingChange { name: name.to_owned(), value: Some(value) }
    }

    fn reset(name: &str) -> SettingChange {
        SettingChange { name: name.to_owned(), value: None }
    }

    fn changed(changes: &[SettingChange], before: &ClusterSettings) -> ClusterSettings {
        let mut cluster = before.clone();
        change(changes, &Settings::default(), &mut cluster).expect("permitted");
        cluster
    }

    fn refusal(changes: &[SettingChange]) -> String {
        let mut cluster = ClusterSettings::NONE;
        let refused = change(changes, &Settings::default(), &mut cluster).expect_err("refused");
        assert_eq!(cluster, ClusterSettings::NONE, "all or none");
        refused.to_string()
    }

    /// Every setting of the table can be set to its own value and reset, and no other one changes.
    #[test]
    fn each_setting_is_set_and_reset_by_its_name() {
        let in_force = Settings::default();
        for setting in settings(&in_force, &ClusterSettings::NONE) {
            let mut changes = vec![set(setting.name, setting.value)];
            let mut expected = vec![setting.name];
            if setting.name == "lease_clock_drift_max" {
                changes.push(set("lease", SettingValue::Boolean(true)));
                expected.insert(0, "lease");
            }
            let cluster = changed(&changes, &ClusterSettings::NONE);
            let replicated: Vec<_> = settings(&in_force, &cluster)
                .into_iter()
                .filter(|other| other.replicated.is_some())
                .collect();
            let names: Vec<_> = replicated.iter().map(|other| other.name).collect();
            assert_eq!(names, expected);
            assert_eq!(replicated.last().and_then(|last| last.replicated), Some(setting.value));
            let resets: Vec<_> = names.into_iter().map(reset).collect();
            assert_eq!(changed(&resets, &cluster), ClusterSettings::NONE, "{}", setting.name);
        }
    }

    #[test]
    fn leases_have_a_drift_that_suits_the_election_timeout() {
        let on = set("lease", SettingValue::Boolean(true));
        let drift = |milliseconds| {
            let clock_drift_max = Duration::from_millis(milliseconds);
            Some(LeasePolicy::On(LeaseSettings { clock_drift_max }))
        };
        let second = SettingValue::Duration(Duration::from_secs(1));
        let slow = changed(&[on.clone(), set("election_timeout", second)], &ClusterSettings::NONE);
        assert_eq!(slow.lease, drift(100));
        let own = SettingValue::Duration(Duration::from_millis(7));
        let chosen = changed(&[set("lease_clock_drift_max", own)], &slow);
        assert_eq!(chosen.lease, drift(7));
        assert_eq!(changed(&[reset("lease_clock_drift_max")], &chosen).lease, drift(100));
        assert_eq!(drift_in_force(&Settings::default()), Duration::from_millis(30));
        // A lease that a node has by its own configuration keeps its drift.
        let mut in_force = Settings::default();
        in_force.lease = Some(LeaseSettings { clock_drift_max: Duration::from_millis(9) });
        let mut replicated = ClusterSettings::NONE;
        change(&[on], &in_force, &mut replicated).unwrap();
        assert_eq!(replicated.lease, drift(9));
        let off = changed(&[set("lease", SettingValue::Boolean(false))], &chosen);
        assert_eq!(off.lease, Some(LeasePolicy::Off));
    }

    /// They are settings of the cluster, but the store changes them.
    #[test]
    fn limits_of_sessions_belong_to_the_store() {
        for limit in [SessionLimit::Sessions, SessionLimit::IdleEntries] {
            assert!(names().contains(&limit.name()));
            let refused = refusal(&[set(limit.name(), SettingValue::Number(1))]);
            assert_eq!(refused, SettingError::OfStore(limit.name()).to_string());
        }
    }

    #[test]
    fn change_of_the_retention_names_one_and_nothing_else() {
        let [period, revisions] = Retention::NAMES;
        let time = |seconds| set(period, SettingValue::Duration(Duration::from_secs(seconds)));
        let some = set(revisions, SettingValue::Number(7));
        for (changes, expected) in [
            (vec![time(0)], Ok(Some(Retention::ALL))),
            (vec![some.clone(), time(0)], Ok(Some(Retention::Revisions(7)))),
            (vec![time(0), some.clone(), reset(period)], Ok(Some(Retention::Revisions(7)))),
            (vec![reset(revisions)], Ok(None)),
            (vec![time(1), some.clone()], Err(SettingError::TwoRetentions)),
            (vec![some, reset("lease")], Err(SettingError::RetentionWithOthers)),
        ] {
            assert_eq!(retention_change(&changes), Some(expected), "{changes:?}");
        }
        assert_eq!(retention_change(&[reset("lease")]), None);
    }

    #[test]
    fn refusals_state_what_is_valid() {
        let second = SettingValue::Duration(Duration::from_secs(1));
        assert_eq!(
            refusal(&[
                set("pre_vote", SettingValue::Boolean(true)),
                set("election-timout", second)
            ]),
            "the cluster has no setting `election-timout`; did you mean `election_timeout`?"
        );
        assert!(refusal(&[reset("zzz")]).contains("it has election_timeout, heartbeat_interval"));
        assert_eq!(
            refusal(&[set("pre_vote", second)]),
            "pre_vote needs true or false, not a duration"
        );
        assert_eq!(
            refusal(&[set("limit_append_entries", SettingValue::Number(1 << 32))]),
            "limit_append_entries is 4294967296, but must be at most 4294967295"
        );
        assert!(refusal(&[set("lease_clock_drift_max", second)]).contains("set lease=true"));
        assert!(
            refusal(&[set("compaction_follower_bytes", SettingValue::Bytes(1))]).starts_with(
                "compaction_follower_bytes (1) must be at least compaction_kept_bytes"
            )
        );
    }
}
