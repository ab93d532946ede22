//! What operators do: they transfer the leadership, and add, remove and replace nodes.

use std::future::ready;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::Context;
use bench_kit::until;
use fastrand::Rng;
use raft_server::kv::client::Client;
use raft_server::kv::protocol::{MemberChange, MemberRole, MembershipMember, MembershipReport};
use tokio::sync::Mutex;
use tokio::time::sleep;

use crate::damage::damage_a_file;
use crate::nodes::{Nodes, WITNESS, id_of};
use crate::schedule::FaultKind;
use crate::timeline::Timeline;

/// The most time for one change, faults included.
const CHANGE_TIME_MAX: Duration = Duration::from_secs(90);
/// A cluster keeps at least so many full members.
const MEMBERS_MIN: usize = 3;

/// The operators of a cluster. They change its membership one after the other.
#[derive(Debug)]
pub(crate) struct Operators {
    nodes: Arc<Nodes>,
    client: Client,
    /// Held during a change of the membership.
    changing: Mutex<()>,
    /// The latest version of the membership that is known to be committed.
    version: AtomicU64,
}

impl Operators {
    pub(crate) fn new(nodes: Arc<Nodes>, client: Client) -> Self {
        Self { nodes, client, changing: Mutex::new(()), version: AtomicU64::new(0) }
    }

    /// Requests that a random member leads. The cluster may refuse it.
    pub(crate) async fn transfer(&self, timeline: &Timeline, rng: &mut Rng) -> anyhow::Result<()> {
        if let Some(place) = rng.choice(self.nodes.members()) {
            let (kind, details) = (FaultKind::Transfer, format!("to node {}", id_of(place)));
            let transfer = self.client.transfer(Some(id_of(place)));
            let _ = timeline.during(kind, &details, transfer).await;
        }
        Ok(())
    }

    /// Adds a node that is not a member, if there is one.
    pub(crate) async fn add(&self, timeline: &Timeline) -> anyhow::Result<()> {
        let _changing = self.changing.lock().await;
        let Some(node) = self.nodes.reserve_spare() else { return Ok(()) };
        let place = node.place;
        let addition = async {
            self.nodes.start(place).await?;
            let addresses = self.nodes.addresses(place);
            let add = MemberChange::Add {
                node: id_of(place),
                peer_address: addresses.peer.clone(),
                client_address: addresses.client.clone(),
                incarnation: None,
            };
            self.change(&add, |report| member(report, place).is_some()).await?;
            self.nodes.add_member(place);
            self.promote(place).await
        };
        timeline.during(FaultKind::Addition, &format!("node {}", id_of(place)), addition).await
    }

    /// Removes a member and its data, unless there are few members.
    pub(crate) async fn remove(&self, timeline: &Timeline, rng: &mut Rng) -> anyhow::Result<()> {
        let _changing = self.changing.lock().await;
        if self.nodes.full_members().len() <= MEMBERS_MIN {
            return Ok(());
        }
        let Some(node) = self.nodes.reserve_member(rng).await else { return Ok(()) };
        let place = node.place;
        let removal = async {
            let remove = MemberChange::Remove { node: id_of(place) };
            self.change(&remove, |report| member(report, place).is_none()).await?;
            self.nodes.remove_member(place);
            self.nodes.kill(place).await?;
            self.nodes.wipe(place).await
        };
        timeline.during(FaultKind::Removal, &format!("node {}", id_of(place)), removal).await
    }

    /// Removes the data of a member, and has the cluster admit the node again. With `damaged_for`, the member first gets
    /// that time to serve from a damaged file.
    pub(crate) async fn replace(
        &self,
        timeline: &Timeline,
        rng: &mut Rng,
        damaged_for: Option<Duration>,
    ) -> anyhow::Result<()> {
        let _changing = self.changing.lock().await;
        let Some(node) = self.nodes.reserve_member(rng).await else { return Ok(()) };
        let place = node.place;
        let replacement = async {
            // A cluster that does not know the incarnation of a member would admit the new one at once.
            let is_pinned = |member: &MembershipMember| member.incarnation.is_some();
            let pinned =
                || async { self.membership().await.filter(|it| it.members.iter().all(is_pinned)) };
            until(CHANGE_TIME_MAX, pinned).await.context("a member has no known incarnation")?;
            if let Some(time) = damaged_for {
                // After a crash, damage to the last write looks like a write that was never completed.
                self.nodes.shut_down(place).await?;
                timeline.note(&damage_a_file(self.nodes.data_directory(place), rng)?);
                self.nodes.expect_refusal(place);
                self.nodes.start(place).await?;
                sleep(time).await;
            }
            self.nodes.kill(place).await?;
            self.nodes.wipe(place).await?;
            self.nodes.start(place).await?;
            let created = until(CHANGE_TIME_MAX, || ready(self.nodes.incarnation(place))).await;
            let incarnation =
                created.with_context(|| format!("node {} creates no data", id_of(place)))?;
            let replace = MemberChange::Replace { node: id_of(place), incarnation };
            let is_admitted = |report: &MembershipReport| {
                member(report, place).is_some_and(|member| member.incarnation == Some(incarnation))
            };
            self.change(&replace, is_admitted).await?;
            self.promote(place).await
        };
        let details = format!("node {}", id_of(place));
        let kind = if damaged_for.is_some() { FaultKind::Damage } else { FaultKind::Replacement };
        timeline.during(kind, &details, replacement).await
    }

    async fn promote(&self, place: usize) -> anyhow::Result<()> {
        let promote = MemberChange::Promote { node: id_of(place) };
        let is_voter = |report: &MembershipReport| {
            member(report, place).is_some_and(|member| member.role == MemberRole::Voter)
        };
        self.change(&promote, is_voter).await
    }

    /// Requests a change until it is made. Each request names the version that it changes, so that one which
    /// arrives late has no effect.
    async fn change(
        &self,
        change: &MemberChange,
        is_made: impl Fn(&MembershipReport) -> bool,
    ) -> anyhow::Result<()> {
        let last_error = Mutex::new(String::new());
        let attempt = || async {
            let report = self.membership().await?;
            if is_made(&report) {
                return Some(());
            }
            let (change, version) = (change.clone(), Some(report.version));
            let made = if matches!(change, MemberChange::Add { node, .. } if node == id_of(WITNESS))
            {
                self.client.add_witness(change, version).await
            } else {
                self.client.change_membership(change, version).await
            };
            let error = made.err()?.to_string();
            *last_error.lock().await = error;
            None
        };
        let made = until(CHANGE_TIME_MAX, attempt).await;
        made.with_context(|| format!("{change:?} is not made: {}", last_error.into_inner()))
    }

    /// The committed membership, at the latest known version or a later one.
    async fn membership(&self) -> Option<MembershipReport> {
        let (leader, _) = self.nodes.leader().await?;
        let report = self.client.membership_of(&self.nodes.addresses(leader).client).await.ok()?;
        let version = report.is_final.then_some(report.version.get())?;
        (version >= self.version.fetch_max(version, Ordering::Relaxed)).then_some(report)
    }
}

fn member(report: &MembershipReport, place: usize) -> Option<&MembershipMember> {
    report.members.iter().find(|member| member.node == id_of(place))
}
