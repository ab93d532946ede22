//! Clusters whose logs keep little, so that a node that was away needs a snapshot.

use raft_core::LogIndex;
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

/// Writes keys of its own for each name, and overwrites none.
pub(super) fn write(cluster: &Cluster, name: &str, count: usize) {
    cluster.call(async |client| {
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
    });
}

/// A member that does not lead.
pub(crate) fn follower(cluster: &Cluster) -> u64 {
    let leader = cluster.elected();
    cluster.ids().find(|node| *node != leader).unwrap()
}

/// Kills a follower, and compacts the log past its entries. Returns that node, and an index that its log does not exceed.
pub(crate) fn leave_behind(cluster: &mut Cluster) -> (u64, LogIndex) {
    let away = follower(cluster);
    cluster.until_status(away, |report| report.leader.is_some());
    cluster.kill(away);
    // The follower may have received entries after its last status, but none that the leader lacks.
    let last = cluster.status(cluster.elected()).last_log.index;
    compact_past(cluster, last);
    (away, last)
}

/// Writes until the leader has compacted entries that a stopped node lacks.
fn compact_past(cluster: &Cluster, away_at: LogIndex) {
    for round in 0..20 {
        write(cluster, &format!("round-{round}"), 500);
        if cluster.status(cluster.elected()).first_index > away_at.next() {
            return;
        }
    }
    panic!("the log is not compacted");
}

/// Waits until every node has applied everything, stops the cluster, and compares the stores.
pub(super) fn assert_stores_are_equal(cluster: &mut Cluster) {
    cluster.until_settled(cluster.ids());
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
