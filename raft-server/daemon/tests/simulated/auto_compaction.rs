//! Automatic compaction with the retention of the cluster.

use std::time::Duration;

use raft_core::NodeId;
use raft_server_protocol::commands::Revision;
use raft_server_protocol::settings::{SettingChange, SettingValue};

use super::cluster::{Cluster, put, with_cluster};
use super::virtual_time::pass;

const SECOND: Duration = Duration::from_secs(1);

#[test]
fn next_leader_compacts_in_time_and_keeps_the_period() {
    with_cluster(0, async |cluster, client| {
        let value = Some(SettingValue::Duration(10 * SECOND));
        let change = SettingChange { name: "auto_compaction_period".to_owned(), value };
        client.change_settings(vec![change], None).await.unwrap();
        let (mut revisions, first) = (Vec::new(), cluster.leader());
        let other = cluster.follower();
        for second in 0..16_usize {
            revisions.push(client.put(put("a", "")).await.unwrap().revision);
            if second == 8 {
                assert_eq!(client.transfer(Some(other)).await.unwrap(), other);
                cluster.nodes.crash(first);
            }
            pass(SECOND).await;
            // The put of this second began a little more than a second ago.
            let permitted = second.checked_sub(8).map_or(revisions[0], |then| revisions[then]);
            assert!(compacted(cluster, other) <= permitted, "in second {second}");
        }
        assert!(compacted(cluster, other) > Revision::ZERO);
    });
}

fn compacted(cluster: &Cluster, node: NodeId) -> Revision {
    cluster.nodes.reader(node).unwrap().compact_revision()
}
