//! Hosts of which one reaches only some of the others, in virtual time.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::Duration;

use futures_util::future::join_all;
use raft_core::ports::PeerAddress;
use raft_core::{Body, GroupId, NodeId};
use raft_server_groups::GroupHost;
use raft_transport_mem::Hub;
use tokio::time::{Instant, sleep};

use crate::cluster::{builder, create, member};
use crate::shards::site::{Site, Virtual};

const LONG: Duration = Duration::from_secs(20);
const RESERVE_BYTES: u64 = 1 << 20;

/// They balance their leaders. Host 5 is low on space while the flag is set.
async fn five_hosts(hub: &Hub, groups: u64) -> (Vec<GroupHost>, Arc<AtomicBool>) {
    let (began, is_low) = (Instant::now(), Arc::<AtomicBool>::default());
    let start = async |node| {
        let is_low = Arc::clone(&is_low);
        let is_short = move || node == 5 && is_low.load(Ordering::Relaxed);
        builder(hub, node)
            .simulated(node, move |_| Virtual(began))
            .peers((1..=5).map(|peer| PeerAddress::new(NodeId(peer), "")).collect())
            .reserve_bytes(RESERVE_BYTES)
            .free_bytes(move || Ok(if is_short() { RESERVE_BYTES * 3 / 4 } else { 1 << 30 }))
            .start()
            .await
            .unwrap()
    };
    let hosts = join_all((1..=5).map(start)).await;
    create(&hosts, 0..groups).await;
    sleep(LONG).await;
    (hosts, is_low)
}

#[tokio::test(start_paused = true)]
async fn host_that_reaches_no_quorum_gets_no_leadership() {
    let (hub, groups) = (Hub::new(), 40);
    let (hosts, _) = five_hosts(&hub, groups).await;
    let terms = || Vec::from_iter((0..groups).map(|it| member(&hosts[2], it).leadership().term));
    (3..=5).for_each(|other| hub.cut(NodeId(1), NodeId(other)));
    sleep(LONG).await;
    let settled = terms();
    sleep(LONG).await;
    assert_eq!(terms(), settled);
}

/// Hosts 2, 3 and 4 could serve, but host 2 hears its leader, and so votes for nobody.
#[tokio::test(start_paused = true)]
async fn leader_whose_quorum_lacks_space_gives_way_to_a_voter_with_a_better_one() {
    let hub = Hub::new();
    let (hosts, is_low) = five_hosts(&hub, 1).await;
    member(&hosts[0], 0).transfer_leadership_within(Some(NodeId(1)), LONG).await.unwrap();
    is_low.store(true, Ordering::Relaxed);
    (3..=4).for_each(|other| hub.cut(NodeId(1), NodeId(other)));
    sleep(LONG).await;
    member(&hosts[1], 0).propose("a".into()).await.unwrap();
    assert_eq!(member(&hosts[1], 0).leadership().leader, Some(NodeId(2)));
}

/// The third host still hears the leader, and refuses each pre-vote.
#[tokio::test(start_paused = true)]
async fn follower_that_lacks_only_its_leader_pauses_between_its_campaigns() {
    for follower in [2, 3] {
        let (site, shard) = (Site::new(3).await, GroupId(1));
        site.found(shard, Default::default(), &[1, 2, 3]).await;
        site.member(1, shard)
            .await
            .transfer_leadership_within(Some(NodeId(1)), LONG)
            .await
            .unwrap();
        sleep(LONG).await;
        let timeouts = LONG.as_millis() / GroupHost::settings().election_timeout_min.as_millis();
        let timeouts = u32::try_from(timeouts).unwrap();
        let pre_votes = Arc::<AtomicU32>::default();
        let counted = Arc::clone(&pre_votes);
        // Time stands still while messages are exchanged.
        site.drop_messages(move |it| {
            matches!(it.body(), Body::PreVote(_))
                && counted.fetch_add(1, Ordering::Relaxed) > 10 * timeouts
        });
        site.hub.cut(NodeId(1), NodeId(follower));
        sleep(LONG).await;
        let pre_votes = pre_votes.load(Ordering::Relaxed);
        assert!((1..=4 * timeouts).contains(&pre_votes), "{pre_votes} in {timeouts} timeouts");
    }
}
