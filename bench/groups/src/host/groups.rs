//! What a host does with all of its groups.

use std::time::Duration;

use anyhow::{Context, bail};
use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use raft_core::{GroupId, Membership, NodeId};
use raft_server_groups::{GroupHost, Start};
use raft_server_node::{Consistency, NodeHandle};
use tokio::time::sleep;

use super::map::Map;
use crate::control::{Moment, Recovered, Status};

/// The calls of each kind at a time.
const CREATIONS_MAX: usize = 512;
const READS_MAX: usize = 256;
const TRANSFERS_MAX: usize = 128;

const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// The time after which a read is sent again.
const READ_TIME_MAX: Duration = Duration::from_secs(1);

/// The groups of a host, which are numbered from 1.
pub(super) struct Groups {
    pub(super) host: GroupHost,
    pub(super) node: NodeId,
    /// All hosts.
    pub(super) nodes: Vec<NodeId>,
}

impl Groups {
    pub(super) async fn create(&self, groups: u64) -> anyhow::Result<()> {
        let create = async |group| {
            let start = Start::empty(Membership::of_voters(self.nodes.iter().copied()));
            let created = self.host.create(GroupId(group), start, Map::default()).await;
            created.map(drop).with_context(|| format!("cannot create group {group}"))
        };
        stream::iter(1..=groups).map(create).buffer_unordered(CREATIONS_MAX).try_collect().await
    }

    /// Recovers the groups, and meanwhile reads from those that run.
    pub(super) async fn recover(&self, groups: u64) -> anyhow::Result<Recovered> {
        let started = async {
            let recovery = self.host.recover(|_| Ok(Map::default())).await;
            if let Some((group, error)) = recovery.failed.first() {
                bail!("{} groups did not start; group {group}: {error}", recovery.failed.len());
            }
            Ok(Moment::now())
        };
        let led = async { Ok(self.wait_for_leaders(groups, None).await) };
        let served = async {
            let share = (self.node.get()..=groups).step_by(self.nodes.len()).map(GroupId);
            stream::iter(share).for_each_concurrent(READS_MAX, |group| self.read(group)).await;
            Ok(Moment::now())
        };
        let (started, led, served) = tokio::try_join!(started, led, served)?;
        Ok(Recovered { started, led, served })
    }

    /// Returns when each group has known a leader other than `old_leader`. Wakes no group.
    pub(super) async fn wait_for_leaders(&self, groups: u64, old_leader: Option<NodeId>) -> Moment {
        let leader_of = |group| self.host.group(group)?.leadership().leader;
        for group in (1..=groups).map(GroupId) {
            while leader_of(group).is_none_or(|leader| Some(leader) == old_leader) {
                sleep(POLL_INTERVAL).await;
            }
        }
        Moment::now()
    }

    pub(super) async fn transfer(&self, to: NodeId) {
        if to == self.node {
            return;
        }
        let transfer = async |group: NodeHandle| {
            // The benchmark repeats the request while groups are left.
            let _ = group.transfer_leadership(Some(to)).await;
        };
        stream::iter(self.led()).for_each_concurrent(TRANSFERS_MAX, transfer).await;
    }

    pub(super) fn status(&self) -> Status {
        let explanation = self.host.explain();
        let status = explanation.status;
        Status {
            with_leader: status.running.saturating_sub(status.without_leader) as u64,
            leading: status.leading as u64,
            asleep: status.asleep as u64,
            terms: self.running().map(|group| group.leadership().term.get()).sum(),
            explanation: explanation.to_string(),
        }
    }

    /// The groups that this host leads.
    pub(super) fn led(&self) -> Vec<NodeHandle> {
        self.running().filter(|group| group.leadership().leader == Some(self.node)).collect()
    }

    /// `count` groups at equal distances among all.
    pub(super) fn sample(&self, groups: u64, count: u64) -> anyhow::Result<Vec<NodeHandle>> {
        let chosen = (1..=count).map(|place| self.host.group(GroupId(place * groups / count)));
        chosen.collect::<Option<_>>().context("a group does not run")
    }

    fn running(&self) -> impl Iterator<Item = NodeHandle> {
        self.host.groups().into_iter().filter_map(|group| self.host.group(group))
    }

    async fn read(&self, group: GroupId) {
        loop {
            if let Some(group) = self.host.group(group) {
                let read =
                    group.read_within(Bytes::new(), Consistency::Linearizable, READ_TIME_MAX);
                if read.await.is_ok() {
                    return;
                }
            }
            sleep(POLL_INTERVAL).await;
        }
    }
}
