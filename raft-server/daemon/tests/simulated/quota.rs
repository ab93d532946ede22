//! The quota, beside space that can be freed.

use std::time::Duration;

use raft_server_client::Client;
use raft_server_fixtures::background::wait_until;
use raft_server_protocol::commands::{Put, Revision};
use raft_server_store::etcd_types::etcd::AlarmType;

use super::cluster::{Cluster, put, with_quota};
use super::virtual_time::pass;

const QUOTA_BYTES: usize = 8 << 20;
const VALUE_BYTES: usize = 512 << 10;

/// Puts values and compacts until a put is refused. Returns the bytes of those before it.
async fn fill(
    cluster: &Cluster,
    client: &Client,
    key: impl Fn(usize) -> String,
    pause: Duration,
) -> usize {
    for number in 0..3 * QUOTA_BYTES / VALUE_BYTES {
        let value = vec![7; VALUE_BYTES].into();
        let Ok(written) = client.put(Put { value, ..put(&key(number), "") }).await else {
            let reader = cluster.nodes.reader(cluster.leader()).unwrap();
            assert!(reader.tables(|tables| tables.has_alarm(AlarmType::Nospace)));
            return number * VALUE_BYTES;
        };
        client.compact(written.revision).await.unwrap();
        pass(pause).await;
        // The sweep counts in real time.
        for reader in cluster.nodes.ids().into_iter().filter_map(|node| cluster.nodes.reader(node))
        {
            wait_until(|| reader.freeable_bytes_max() < u64::MAX);
        }
    }
    panic!("three times the quota is accepted")
}

#[test]
fn compacted_versions_that_a_reader_holds_may_exceed_the_quota_by_half() {
    with_quota(0, Some(QUOTA_BYTES as u64), async |cluster, client| {
        let hold = |node| cluster.nodes.reader(node)?.hold(Revision::ZERO);
        let _holds: Vec<_> = cluster.nodes.ids().into_iter().map(|it| hold(it).unwrap()).collect();
        let bytes = fill(cluster, &client, |_| "a".to_owned(), Duration::ZERO).await;
        assert!((QUOTA_BYTES * 5 / 4..=QUOTA_BYTES * 3 / 2).contains(&bytes), "{bytes}");
    });
}

/// No write waits at that node.
#[test]
fn follower_raises_the_alarm_soon_after_it_has_twice_the_quota() {
    with_quota(0, Some(QUOTA_BYTES as u64), async |cluster, client| {
        let leader = cluster.leader();
        let follower = cluster.nodes.ids().into_iter().find(|&node| node != leader).unwrap();
        let _hold = cluster.nodes.reader(follower).unwrap().hold(Revision::ZERO).unwrap();
        let bytes = fill(cluster, &client, |_| "a".to_owned(), Duration::from_millis(250)).await;
        assert!((QUOTA_BYTES * 3 / 2..=QUOTA_BYTES * 5 / 2).contains(&bytes), "{bytes}");
    });
}

#[test]
fn keys_that_exist_do_not_exceed_the_quota() {
    with_quota(0, Some(QUOTA_BYTES as u64), async |cluster, client| {
        let bytes = fill(cluster, &client, |number| number.to_string(), Duration::ZERO).await;
        assert!((QUOTA_BYTES * 3 / 4..=QUOTA_BYTES).contains(&bytes), "{bytes}");
    });
}
