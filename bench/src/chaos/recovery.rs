//! What a cluster has to do soon after the faults have ended.

use std::cell::Cell;
use std::time::{Duration, Instant};

use anyhow::Context;
use bench_kit::until;
use bytes::Bytes;

use crate::clients::RecordedClient;
use crate::nodes::{Nodes, id_of};
use crate::record::{Outcome, Request};

/// In this time a cluster without faults accepts a write.
pub(crate) const WRITE_TIME_MAX: Duration = Duration::from_secs(10);
/// In this time all members have applied what the leader has committed. A snapshot may be necessary.
pub(crate) const AGREEMENT_TIME_MAX: Duration = Duration::from_secs(60);

/// How long a cluster took after the faults.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct RecoveryTimes {
    pub(crate) write: Duration,
    pub(crate) agreement: Duration,
}

impl RecoveryTimes {
    /// The longer ones.
    pub(crate) fn max(self, other: Self) -> Self {
        Self { write: self.write.max(other.write), agreement: self.agreement.max(other.agreement) }
    }
}

/// Waits until a new cluster serves. No watcher would see a write at that time.
pub(crate) async fn starts(client: &RecordedClient) -> anyhow::Result<()> {
    let read = || async {
        let outcome = client.call(Bytes::from_static(b"probe"), Request::Get).await;
        matches!(outcome, Ok(Outcome::Read { .. })).then_some(())
    };
    until(AGREEMENT_TIME_MAX, read).await.context("the cluster does not start")
}

/// Waits until a write is accepted. Returns how long that took.
pub(crate) async fn accepts_a_write(
    nodes: &Nodes,
    client: &RecordedClient,
) -> anyhow::Result<Duration> {
    let written = until_with_all_running(nodes, WRITE_TIME_MAX, || async {
        let outcome = client.call(Bytes::from_static(b"probe"), Request::Put).await?;
        anyhow::Ok(matches!(outcome, Outcome::Written { .. }))
    });
    let time = written.await?;
    time.with_context(|| format!("no write is accepted in {WRITE_TIME_MAX:?} without faults"))
}

/// Waits until all members follow one leader and have applied what it has committed. Returns how long that
/// took.
pub(crate) async fn agrees(nodes: &Nodes) -> anyhow::Result<Duration> {
    let last = Cell::new(String::new());
    let agreed = until_with_all_running(nodes, AGREEMENT_TIME_MAX, || async {
        let Some(difference) = difference(nodes).await else { return anyhow::Ok(true) };
        last.set(difference);
        Ok(false)
    });
    agreed.await?.with_context(|| {
        format!("the nodes do not agree in {AGREEMENT_TIME_MAX:?} without faults: {}", last.take())
    })
}

/// The time until a condition holds; `None` if it does not in `time_max`. An error ends the wait.
async fn until_with_all_running<F: Future<Output = anyhow::Result<bool>>>(
    nodes: &Nodes,
    time_max: Duration,
    holds: impl Fn() -> F,
) -> anyhow::Result<Option<Duration>> {
    let begun = Instant::now();
    let attempt = || async {
        start_all(nodes).await?;
        anyhow::Ok(holds().await?.then(|| begun.elapsed()))
    };
    until(time_max, || async { attempt().await.transpose() }).await.transpose()
}

/// Starts the members that have ended because of their disks. An operator may have stopped another one.
async fn start_all(nodes: &Nodes) -> anyhow::Result<()> {
    for place in nodes.members() {
        if let Some(node) = nodes.reserve(place) {
            nodes.start(node.place).await?;
        }
    }
    Ok(())
}

/// How the members differ; `None` if they agree.
async fn difference(nodes: &Nodes) -> Option<String> {
    let Some((_, leader)) = nodes.leader().await else { return Some("no node leads".to_owned()) };
    for place in nodes.members() {
        let id = id_of(place);
        let Some(status) = nodes.status(place).await else {
            return Some(format!("node {id} does not respond, see node-{id}.log"));
        };
        if status.leader != Some(leader.node) {
            return Some(format!("node {id} follows {:?}, not {}", status.leader, leader.node));
        }
        if status.applied_index < leader.commit_index {
            let (applied, committed) = (status.applied_index, leader.commit_index);
            return Some(format!("node {id} has applied {applied} of {committed}"));
        }
    }
    None
}
