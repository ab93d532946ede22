//! Automatic compaction of the history, and its setting for the whole cluster.

mod schedule;

use std::sync::Arc;
use std::time::Duration;

use raft_server_protocol::commands::{self, Outcome, Revision};
use raft_server_protocol::settings::{ReplicatedSetting, Retention, retention_settings};
use raft_server_protocol::space::SpaceUse;
use raft_server_store::Version4;
use raft_server_store::etcd_types::Error;
use raft_server_store::etcd_types::etcd::CompactionRequest;
use raft_server_store::etcd_types::store::command::Op;
use raft_server_store::etcd_types::store::{Command, Output};
use tokio::time::{Instant, sleep, timeout};

use self::schedule::Schedule;
use super::layers::built_on;
use super::proposer::{Proposal, Retry};
use super::write_path::WritePath;

/// The name by which log filters select this file.
const TARGET: &str = "raft_server::kv::services::auto_compaction";

/// The bounds of the time between two looks at the schedule.
const PAUSE_MIN: Duration = Duration::from_millis(10);
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// How long a change waits for members that have not confirmed their version yet.
const CONFIRMATION_TIME_MAX: Duration = Duration::from_secs(3);

/// Compacts the history as the retention says.
pub(crate) struct Compaction {
    pub(super) write_path: WritePath,
}
built_on!(Compaction.write_path: WritePath);

impl Compaction {
    /// Follows the schedule, and compacts while this node leads.
    pub(super) async fn compact_automatically(self: Arc<Self>) {
        let mut schedule = Schedule::new(self.retention(), Instant::now());
        loop {
            if self.replica.is_following() {
                // Clients resume their watches after the cut-over, so the schedule begins with that.
                self.replica.until(|_| !self.replica.is_following()).await;
                schedule = Schedule::new(self.retention(), Instant::now());
            }
            if self.due(&mut schedule).is_some() && self.replica.leads() {
                match self.compact_if_due(&mut schedule).await {
                    Ok(()) => schedule.on_compacted(Instant::now()),
                    Err(error) => {
                        tracing::warn!(target: TARGET, "an automatic compaction has failed, and is repeated: {error}");
                        schedule.on_failed(Instant::now());
                    }
                }
            }
            if schedule.step() > 2 * PAUSE_MAX {
                self.node.sleep_at_most(PAUSE_MAX).await;
            } else {
                // A look before the end of a step notes no revision.
                sleep(schedule.step().clamp(PAUSE_MIN, PAUSE_MAX)).await;
            }
        }
    }

    /// Why the retention of the cluster cannot be set now, if it cannot.
    pub(crate) async fn obstacle_to_retention(&self) -> Option<&'static str> {
        let confirmed = self.versions.until_all_support_version4();
        timeout(CONFIRMATION_TIME_MAX, confirmed).await.is_err().then_some(
            "automatic compaction can be set for the whole cluster once every member has confirmed that it runs \
             release 0.1.2 or later: start or upgrade the others, or set auto_compaction_retention at each node",
        )
    }

    /// Sets the retention of the cluster, or leaves it to the nodes. There must be no obstacle to that.
    pub(crate) fn retention_proposal(retention: Option<Retention>) -> Proposal {
        Proposal { command: Version4::Retain(retention).encode(), space_use: SpaceUse::Compacts }
    }

    /// That of the cluster, or else that of this node.
    fn retention(&self) -> Retention {
        self.reader.tables(|tables| tables.retention).unwrap_or(self.config.options.retention)
    }

    fn due(&self, schedule: &mut Schedule) -> Option<Revision> {
        // The time is read last: the revision was reached by then.
        let due = schedule.due(self.retention(), self.reader.revision(), Instant::now());
        due.filter(|revision| *revision > self.reader.compact_revision())
    }

    async fn compact_if_due(&self, schedule: &mut Schedule) -> Result<(), Error> {
        // A new leader may not have applied a longer retention yet.
        self.readiness.read_barrier().await?;
        // A compaction would count as the skip to the floor.
        if self.reader.awaits_floor() {
            return Ok(());
        }
        let Some(revision) = self.due(schedule) else { return Ok(()) };
        // A command of version 3 would upgrade the store, and one of version 2 has no rights in an upgraded one.
        let is_upgraded = self.reader.is_upgraded();
        let command = if is_upgraded {
            let request = CompactionRequest { revision: revision.field(), physical: false };
            Command { account: self.replica.own_account(), op: Some(Op::Compact(request)) }
                .to_bytes()
        } else {
            commands::Command::without_session(commands::Op::Compact(revision)).encode()
        };
        // A later attempt would not know whether the retention has changed.
        let proposal = Proposal { command, space_use: SpaceUse::Compacts };
        let output = self.proposer.propose_with(&proposal, Retry::Never).await?.output;
        let outcome = match commands::Output::decode(&output) {
            Ok(output) if output.outcome == Outcome::Compact => Ok(()),
            // A client has compacted more meanwhile.
            Ok(_) => Err(Error::COMPACTED),
            Err(_) => Output::from_bytes(&output).map(drop),
        };
        match outcome {
            Ok(()) => {
                tracing::info!(target: TARGET, %revision, "compacted the history automatically")
            }
            Err(error) if error == Error::COMPACTED => {}
            Err(error) => return Err(error),
        }
        Ok(())
    }

    /// The settings of automatic compaction at this node.
    pub(crate) fn retention_settings(&self) -> [ReplicatedSetting; 2] {
        retention_settings(self.config.options.retention, self.reader.tables(|it| it.retention))
    }
}
