//! Clusters whose logs keep little, so that a node that was away needs a snapshot.

use raft_core::LogIndex;
use raft_server::kv::client::Client;
use tokio::runtime::Runtime;
use tokio::task::JoinSet;

use super::cluster::{Cluster, SMALL_LOG};
use super::history::History;
use super::http::{get_from, metric_in};
use super::keys::put_of;

const WRITERS: usize = 32;
const VALUE_BYTES: usize = 4 << 10;

/// Three nodes with small logs and further settings.
pub(super) fn started_with(settings: &str) -> Cluster {
    Cluster::started_with(3, &format!("{SMALL_LOG}{settings}"))
}

/// As [`started_with`], with other settings for each node.
pub(super) fn started_with_each(settings: impl Fn(u64) -> String) -> Cluster {
    let mut cluster = Cluster::new(3);
    for node in cluster.ids() {
        cluster.configure(node, &format!("{SMALL_LOG}{}", settings(node)));
    }
    cluster.start_all();
    cluster
}

/// Writes keys of its own for each name, and overwrites none.
pub(super) async fn write(client: &Client, name: &str, count: usize) {
    let mut writers = JoinSet::new();
    for writer in 0..WRITERS {
        let (client, name) = (client.clone(), name.to_owned());
        writers.spawn(async move {
            for serial in (writer..count).step_by(WRITERS) {
                let key = format!("{name}/{serial}");
                client.put(put_of(key, vec![b'v'; VALUE_BYTES])).await.unwrap();
            }
        });
    }
    writers.join_all().await;
}

/// A member that does not lead.
pub(crate) async fn follower(cluster: &Cluster, client: &Client) -> u64 {
    let leader = cluster.leader(client).await;
    cluster.ids().find(|node| *node != leader).unwrap()
}

/// Kills a follower, and compacts the log past its entries. Returns that node, and an index that its log does not exceed.
pub(crate) async fn leave_behind(cluster: &mut Cluster, client: &Client) -> (u64, LogIndex) {
    let away = follower(cluster, client).await;
    cluster.until(client, away, |report| report.leader.is_some()).await;
    cluster.kill(away);
    // The follower may have received entries after its last status, but none that the leader lacks.
    let leader = cluster.leader(client).await;
    let last = cluster.until(client, leader, |_| true).await.last_log.index;
    compact_past(cluster, client, last).await;
    (away, last)
}

/// Writes until the leader has compacted entries that a stopped node lacks.
async fn compact_past(cluster: &Cluster, client: &Client, away_at: LogIndex) {
    for round in 0..20 {
        write(client, &format!("round-{round}"), 500).await;
        let leader = cluster.leader(client).await;
        let report = cluster.until(client, leader, |_| true).await;
        if report.first_index > away_at.next() {
            return;
        }
    }
    panic!("the log is not compacted");
}

/// Waits until every node has applied everything, stops the cluster, and compares the stores.
pub(super) fn assert_stores_are_equal(runtime: &Runtime, client: &Client, cluster: &mut Cluster) {
    runtime.block_on(cluster.settle(client, cluster.ids()));
    cluster.stop();
    let hashes: Vec<_> = cluster
        .ids()
        .map(|node| {
            let history = History::default();
            history.missing_from(&cluster.data_dir(node), cluster.identity(node)).1
        })
        .collect();
    assert!(hashes.windows(2).all(|pair| pair[0] == pair[1]), "the nodes differ: {hashes:?}");
}

/// The value of a metric without labels.
pub(crate) fn metric(cluster: &Cluster, node: u64, name: &str) -> u64 {
    metric_in(&get_from(cluster, node, "/metrics"), name)
}
