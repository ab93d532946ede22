//! The health of this member, and its alarms.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use raft_server_store::etcd_types::Error;
use raft_server_store::etcd_types::etcd::{AlarmMember, AlarmType};
use tokio::time::timeout;

use super::layers::built_on;
use super::members::Members;
use super::write_path::WritePath;
use raft_server_port::probes::{ALL_ALARMS, Check};

/// Runs the checks of probes, and lists the alarms.
pub(crate) struct Health {
    pub(super) write_path: WritePath,
    pub(super) members: Arc<Members>,
}
built_on!(Health.write_path: WritePath);

impl Health {
    /// Runs a check of a probe, and counts the result for `/health`.
    pub(crate) async fn counted_check(&self, check: Check) -> Result<(), String> {
        let (verdict, counters) = (self.check(check).await, &self.counters);
        if matches!(check, Check::Health { .. }) {
            let count = if verdict.is_ok() {
                &counters.health_successes
            } else {
                &counters.health_failures
            };
            count.fetch_add(1, Ordering::Relaxed);
        }
        verdict
    }

    /// Has the node save its recording whenever another alarm is raised, by any member.
    pub(super) async fn record_alarms(self: Arc<Self>) {
        let count = || self.reader.tables(|it| it.alarms().count() + it.differing().count());
        loop {
            let before = count();
            self.replica.until_in_tables(|| count() != before).await;
            if count() > before {
                self.node.record_alarm();
            }
        }
    }

    /// The alarms that concern this member. It is healthy although the corruption check has named another one.
    pub(super) fn alarms(&self) -> Vec<AlarmMember> {
        self.alarms_with(|member| [0, self.config.node.get()].contains(&member))
    }

    pub(super) fn all_alarms(&self) -> Vec<AlarmMember> {
        self.alarms_with(|_| true)
    }

    /// Why this member fails a check, in the words of etcd.
    async fn check(&self, check: Check) -> Result<(), String> {
        match check {
            Check::Live | Check::SerializableRead => self.health(true, &ALL_ALARMS).await,
            Check::DataCorruption => self.health(true, &["NOSPACE"]).await,
            Check::LinearizableRead => self.health(false, &ALL_ALARMS).await,
            Check::NonLearner if self.members.is_learner() => {
                Err("this member is a learner".to_owned())
            }
            Check::NonLearner => Ok(()),
            Check::Health { is_serializable, excludes } => {
                let alarms = ALL_ALARMS.into_iter().zip(excludes);
                let excluded: Vec<_> = alarms.filter_map(|(it, is)| is.then_some(it)).collect();
                self.health(is_serializable, &excluded).await
            }
        }
    }

    /// Why this member is not healthy, in the words of etcd. `excluded` names alarms that do not count.
    async fn health(&self, is_serializable: bool, excluded: &[&str]) -> Result<(), String> {
        let mut alarms = self.alarms().into_iter().map(|alarm| alarm.alarm().as_str_name());
        if let Some(alarm) = alarms.find(|alarm| !excluded.contains(alarm)) {
            return Err(format!("ALARM {alarm}"));
        }
        let roles = self.node.history_now().roles;
        if !is_serializable && roles.is_lacking() {
            return Err(roles.to_string());
        }
        if !is_serializable && self.readiness.is_checking_at_start() {
            return Err("the corruption check at the start has not ended".to_owned());
        }
        if !is_serializable && !self.readiness.has_leader() {
            return Err("RAFT NO LEADER".to_owned());
        }
        if is_serializable {
            return self
                .node
                .contradiction()
                .map_or(Ok(()), |found| Err(format!("RANGE ERROR:{found}")));
        }
        let barrier =
            timeout(4 * self.replica.election_timeout(), self.readiness.read_barrier()).await;
        barrier.unwrap_or(Err(Error::TIMED_OUT)).map_err(|error| format!("RANGE ERROR:{error}"))
    }

    /// The alarms of the store, with those of some members that differ. While the disk of this member is short of space,
    /// it reports that as one.
    fn alarms_with(&self, counts: impl Fn(u64) -> bool) -> Vec<AlarmMember> {
        let mut alarms: Vec<_> = self.reader.tables(|tables| {
            let corrupt = |member_id| AlarmMember { member_id, alarm: AlarmType::Corrupt.into() };
            let differing = tables.differing().filter(|member| counts(*member)).map(corrupt);
            tables
                .alarms()
                .chain(differing.filter(|it| tables.alarms().all(|other| other != *it)))
                .collect()
        });
        let own =
            AlarmMember { member_id: self.config.node.get(), alarm: AlarmType::Nospace.into() };
        if self.replica.is_short_of_space() && !alarms.contains(&own) {
            alarms.push(own);
        }
        alarms
    }
}
