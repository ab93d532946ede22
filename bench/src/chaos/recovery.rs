//! What a cluster has to do soon after the faults have ended.

use std::time::{Duration, Instant};

use anyhow::{Context, bail};
use bytes::Bytes;
use tokio::time::{sleep, timeout};

use crate::clients::RecordedClient;
use crate::nodes::{Nodes, id_of};
use crate::record::{Outcome, Request};

/// In this time a cluster without faults accepts a write.
pub(crate) const WRITE_TIME_MAX: Duration = Duration::from_secs(10);
/// In this time all members have applied what the leader has committed. A snapshot may be necessary.
pub(crate) const AGREEMENT_TIME_MAX: Duration = Duration::from_secs(60);
const INTERVAL: Duration = Duration::from_millis(50);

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

/// Waits until a write is accepted. Returns how long that took.
pub(crate) async fn accepts_a_write(
    nodes: &Nodes,
    client: &RecordedClient,
) -> anyhow::Result<Duration> {
    let begun = Instant::now();
    let written = async {
        loop {
            start_all(nodes).await?;
            let outcome = client.call(Bytes::from_static(b"probe"), Request::Put).await?;
            if matches!(outcome, Outcome::Written { .. }) {
                return anyhow::Ok(());
            }
            sleep(INTERVAL).await;
        }
    };
    let in_time = timeout(WRITE_TIME_MAX, written).await;
    in_time
        .with_context(|| format!("no write is accepted in {WRITE_TIME_MAX:?} without faults"))??;
    Ok(begun.elapsed())
}

/// Waits until all members follow one leader and have applied what it has committed. Returns how long that
/// took.
pub(crate) async fn agrees(nodes: &Nodes) -> anyhow::Result<Duration> {
    let begun = Instant::now();
    loop {
        start_all(nodes).await?;
        let Some(difference) = difference(nodes).await else { return Ok(begun.elapsed()) };
        if begun.elapsed() > AGREEMENT_TIME_MAX {
            bail!("the nodes do not agree in {AGREEMENT_TIME_MAX:?} without faults: {difference}");
        }
        sleep(INTERVAL).await;
    }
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
