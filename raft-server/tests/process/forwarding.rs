//! Clients that reach one node only: it forwards their writes to the leader.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use raft_core::NodeId;
use raft_server::kv::client::Client;
use raft_server::kv::protocol::MemberChange;
use tokio::task::JoinSet;

use super::cluster::Cluster;
use super::keys::put_of;
use super::operations;
use super::poll::{self, PATIENCE};

/// The node that the clients reach.
const REACHED: u64 = 3;
const WRITERS: u64 = 4;
const KILLS: usize = 3;

/// A cluster whose configurations have unusable client addresses, except for [`REACHED`].
fn cluster() -> Cluster {
    let mut cluster = Cluster::new(3);
    for node in cluster.ids() {
        for other in cluster.ids().filter(|&other| other != REACHED) {
            let member = format!("client = \"{}\"", cluster.endpoint(other));
            cluster.reconfigure(node, &member, &format!("client = \"127.0.0.1:{other}\""));
        }
        cluster.configure(node, &format!("listen_client = \"{}\"\n", cluster.endpoint(node)));
    }
    cluster.start_all();
    cluster
}

/// The leader, which is not the node that the clients reach: that one transfers its leadership.
async fn distant_leader(cluster: &Cluster, observer: &Client, client: &Client) -> u64 {
    let distant = async || {
        let leader = cluster.leader(observer).await;
        if leader == REACHED {
            let _ = client.transfer(None).await;
            return None;
        }
        Some(leader)
    };
    poll::until(distant, || "no other node leads".to_owned()).await
}

/// Sets a key again and again until `stop`, and returns how often.
async fn write(client: Client, key: String, written: Arc<AtomicU64>, stop: Arc<AtomicBool>) -> u64 {
    let mut count = 0;
    while !stop.load(Ordering::Relaxed) {
        count += 1;
        client.put(put_of(key.clone(), count.to_string())).await.unwrap();
        written.fetch_add(1, Ordering::Relaxed);
    }
    count
}

/// Each write increments the version of its key by one: none is lost, and none is applied twice.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writes_through_a_follower_are_applied_once_when_leaders_are_killed() {
    let mut cluster = cluster();
    let observer = cluster.client();
    let endpoint = cluster.endpoint(REACHED);
    let client = cluster.client_of(vec![endpoint], PATIENCE);
    let (written, stop) = (Arc::new(AtomicU64::new(0)), Arc::new(AtomicBool::new(false)));
    distant_leader(&cluster, &observer, &client).await;
    // A leader does not repeat its own writes.
    let follows = MemberChange::SetPriority { node: NodeId(REACHED), priority: 0 };
    operations::change(&observer, follows).await;
    let mut writers = JoinSet::new();
    for writer in 0..WRITERS {
        let (client, key) = (client.clone(), format!("w{writer}"));
        let writes = write(client, key.clone(), Arc::clone(&written), Arc::clone(&stop));
        writers.spawn(async move { (key, writes.await) });
    }
    for _ in 0..KILLS {
        let before = written.load(Ordering::Relaxed);
        let goes_on = async || (written.load(Ordering::Relaxed) > before + 100).then_some(());
        poll::until(goes_on, || "no writes succeed".to_owned()).await;
        let leader = distant_leader(&cluster, &observer, &client).await;
        cluster.kill(leader);
        cluster.leader(&observer).await;
        cluster.start(leader);
        cluster.until(&observer, leader, |status| status.leader.is_some()).await;
    }
    stop.store(true, Ordering::Relaxed);
    for (key, count) in writers.join_all().await {
        let kv = client.get(key.clone().into()).await.unwrap().value.unwrap();
        assert_eq!((kv.version, &kv.value[..]), (count, count.to_string().as_bytes()), "{key}");
    }
}
