//! What `NodeHandle::problems` finds, and when that ends.
#![allow(clippy::unwrap_used, reason = "tests stop at the first surprise")]

use raft_core::NodeId;
use raft_server_node::{NewCluster, ProblemKind, SnapshotOptions};
use raft_storage::MemSnapshotStore;
use tokio::time::sleep;

use crate::cluster::{led, nodes, write_all};
use crate::site::{LONG, Site, voters};

/// Node 1 leads these founders, which are all well.
pub(crate) async fn led_site(ids: &[u64], witness: Option<u64>) -> Site {
    let mut site = Site::default();
    let full = voters(&Vec::from_iter(ids.iter().copied().filter(|&id| Some(id) != witness)));
    let founders = witness.iter().fold(full, |all, &id| all.with_witness(NodeId(id)));
    for &id in ids {
        let builder =
            if Some(id) == witness { site.without_machine(id).witness() } else { site.builder(id) };
        let builder = builder.snapshots(SnapshotOptions::new(MemSnapshotStore::new()));
        let node = builder.create_cluster(NewCluster::empty(founders.clone())).start();
        site.nodes.insert(id, node.await.unwrap());
    }
    site.write(1, "first").await;
    site.nodes[&1].transfer_leadership_within(Some(NodeId(1)), LONG).await.unwrap();
    sleep(LONG).await;
    site
}

async fn found(site: &Site, at: u64) -> Vec<(ProblemKind, Option<u64>)> {
    let problems = site.nodes[&at].problems().await;
    problems.into_iter().map(|it| (it.kind, it.node.map(NodeId::get))).collect()
}

/// Both sites reach the witness, so the cluster keeps serving.
#[tokio::test(start_paused = true)]
async fn split_of_two_sites_shows_at_every_member_and_ends_with_it() {
    let site = led_site(&[1, 2, 3], Some(3)).await;
    site.hub.cut(NodeId(1), NodeId(2));
    sleep(LONG).await;
    for at in [1, 3] {
        assert_eq!(found(&site, at).await, [(ProblemKind::VoterSilent, Some(2))], "at {at}");
    }
    assert_eq!(found(&site, 2).await, [(ProblemKind::NoLeader, None)]);
    assert!(!ProblemKind::VoterSilent.fails_readiness());
    site.hub.heal_all();
    sleep(LONG).await;
    for at in 1..=3 {
        assert_eq!(found(&site, at).await, [], "at {at}");
    }
}

#[tokio::test(start_paused = true)]
async fn voter_that_has_lost_its_disk_is_a_problem_until_it_is_replaced() {
    let mut site = led_site(&[1, 2, 3], None).await;
    site.wipe(&[3]).await;
    let incarnation = site.start(3, |it| it).await.identity().incarnation;
    sleep(LONG).await;
    assert_eq!(found(&site, 1).await, [(ProblemKind::VoterLostData, Some(3))]);
    assert!(site.nodes[&2].problems().await[0].text.contains("node 3 has lost its data"));
    assert!(site.nodes[&1].explain().await.to_string().contains("node 3 has lost its data"));
    assert_eq!(found(&site, 3).await[0].0, ProblemKind::Excluded);
    site.nodes[&1].replace_member(NodeId(3), incarnation, LONG).await.unwrap();
    sleep(LONG).await;
    for at in 1..=3 {
        assert_eq!(found(&site, at).await, [], "at {at}");
    }
}

/// It has started once before its volume was mounted. To replace it would discard good data.
#[tokio::test(start_paused = true)]
async fn voter_that_returns_with_its_disk_is_no_problem_any_more() {
    let mut site = led_site(&[1, 2, 3], None).await;
    site.stop(&[3]).await;
    let disk = site.disks.remove(&3).unwrap();
    site.start(3, |it| it).await;
    sleep(LONG).await;
    assert_eq!(found(&site, 1).await, [(ProblemKind::VoterLostData, Some(3))]);

    site.stop(&[3]).await;
    site.disks.insert(3, disk);
    site.start(3, |it| it).await;
    sleep(LONG).await;
    for at in 1..=3 {
        assert_eq!(found(&site, at).await, [], "at {at}");
    }
}

/// A learner never campaigns, so its core keeps the leader that it knew.
#[tokio::test(start_paused = true)]
async fn learner_that_is_cut_off_has_a_problem_and_is_not_ready_for_ever() {
    let site = led_site(&[1, 2, 3], None).await;
    site.change(1, raft_core::MembershipChange::Demote { node: NodeId(3) }).await;
    sleep(LONG).await;
    site.part(&[3]);
    let timeout = site.nodes[&3].status().await.raft.settings.election_timeout_min;
    sleep(3 * timeout).await;
    assert_eq!(found(&site, 3).await, [(ProblemKind::LeaderSilent, Some(1))]);
    assert!(!ProblemKind::LeaderSilent.fails_readiness());
    sleep(8 * timeout).await;
    assert_eq!(found(&site, 3).await, [(ProblemKind::NoLeader, Some(1))]);
    assert_eq!(found(&site, 1).await, []);
}

#[test]
fn failed_snapshot_is_a_problem_until_one_succeeds() {
    let (mut c, node) = led(nodes(1));
    write_all(&mut c, ["a"]);
    c.machine(1).state().capture_fails = true;
    c.block_on(node.compact()).unwrap_err();
    let problems = c.block_on(node.problems());
    assert_eq!(Vec::from_iter(problems.iter().map(|it| it.kind)), [ProblemKind::SnapshotsFail]);
    let explanation = c.block_on(node.explain()).to_string();
    assert!(explanation.contains("injected capture failure"), "{explanation}");
    c.machine(1).state().capture_fails = false;
    c.block_on(node.compact()).unwrap();
    assert_eq!(c.block_on(node.problems()), []);
}

/// The last published status may still name a leader.
#[tokio::test(start_paused = true)]
async fn stopped_node_is_not_ready() {
    let site = led_site(&[1], None).await;
    site.nodes[&1].shutdown().await;
    assert_eq!(found(&site, 1).await, [(ProblemKind::Stopped, None)]);
    assert!(ProblemKind::Stopped.fails_readiness());
}
