//! One history: its identity, who yields, and what its members agree on.

use std::sync::Arc;
use std::time::Duration;

use raft_core::ports::{LogStore, SnapshotSource};
use raft_core::{
    Incarnation, LogId, LogIndex, MembershipChange, NodeId, Payload, Record, RoleKind,
};
use raft_server_node::{
    Conflict, Exclusion, NewCluster, Node, SnapshotOptions, StartError, StopReason, Yielded,
};
use raft_storage::{
    FileSnapshotStore, MemLogStore, MemSnapshotStore, new_identity, open_snapshot_file,
};
use raft_transport_mem::Hub;
use tokio::time::sleep;

use super::cluster::{WAIT_MAX, bytes};
use super::machine::Machine;
use super::site::{LONG, Site, voters};
use super::threaded::within;

const ALL: &[u64] = &[1, 2, 3];

/// With a transport that passes introductions on with its refusals, and with one that knows nothing of them. With right
/// clocks, and with early ones.
fn sites() -> [Site; 4] {
    [(false, false), (true, false), (false, true), (true, true)].map(|(is_plain, is_early)| {
        let mut site = Site::default();
        (site.has_plain_transport, site.has_early_clocks) = (is_plain, is_early);
        site
    })
}

async fn yielded(site: &Site, id: u64) -> Yielded {
    let reason = within(site.nodes[&id].stopped()).await;
    let StopReason::Yielded(yielded) = reason else { panic!("{reason}") };
    yielded
}

/// Node 1 of a grown cluster loses its disk, and begins a history while it is cut off.
async fn with_second_history(site: &mut Site, token: &str) {
    site.start(1, |node| node.bootstrap(voters(&[1])).token("usual")).await;
    site.stop(&[1]).await;
    site.start(1, |node| node.token("usual")).await;
    site.write(1, "first").await;
    for id in [2, 3] {
        site.start(id, |node| node).await;
        site.add(1, id).await;
    }
    site.wipe(&[1]).await;
    site.part(&[1]);
    let established_after = Duration::from_secs(600);
    site.start(1, |node| {
        node.bootstrap(voters(&[1])).token(token).established_after(established_after)
    })
    .await;
    site.write(1, "second").await;
}

/// A program that reads the log finds no command of the library, and one that asks the node finds no node 0.
#[tokio::test(start_paused = true)]
async fn identity_is_committed_before_the_first_command_and_is_no_command() {
    for mut site in sites() {
        site.found(ALL, ALL).await;
        tokio::join!(site.write(1, "a"), site.write(2, "b"), site.write(3, "c"));
        assert_eq!(site.count(1).await, "3");
        let ids = [1, 2, 3].map(|id| site.history(id).id);
        assert!(ids[0].is_some() && ids == [ids[0]; 3], "{ids:?}");
        let shown = [
            site.nodes[&1].membership().borrow().membership.clone(),
            (*site.nodes[&1].status().await.raft.membership).clone(),
        ];
        assert!(shown.iter().all(|membership| !membership.has_record()));

        site.stop(&[1]).await;
        let mut store = site.disks[&1].1.restarted();
        let last = store.recover().unwrap().terms.last().index;
        let entries = store.reader().read(LogIndex(1), last, u64::MAX).unwrap();
        let is_command = |payload: &Payload| matches!(payload, Payload::Command(_));
        let identity = entries
            .iter()
            .position(|it| matches!(&it.payload, Payload::Membership(it) if it.has_record()));
        assert!(identity.unwrap() < entries.iter().position(|it| is_command(&it.payload)).unwrap());
        assert_eq!(entries.iter().filter(|it| is_command(&it.payload)).count(), 3);
    }
}

/// Its cluster no longer has an earlier incarnation of it, and refuses its new bootstrap.
#[tokio::test(start_paused = true)]
async fn wiped_founder_that_was_removed_and_added_again_begins_nothing() {
    let mut site = Site::default();
    site.found(ALL, ALL).await;
    site.write(1, "first").await;
    site.wipe(&[1]).await;
    sleep(LONG).await;
    let (node, info) = (NodeId(1), <_>::default());
    site.write(2, "a").await;
    site.change(2, MembershipChange::Remove { node }).await;
    site.change(2, MembershipChange::AddLearner { node, info }).await;
    site.found(&[1], &[1]).await;
    sleep(LONG).await;
    let (own, of_cluster) = (site.history(1).id, site.history(2).id);
    assert!(own.is_none() || own == of_cluster, "{own:?} beside {of_cluster:?}");
}

/// This transport compares no fingerprints.
#[tokio::test(start_paused = true)]
async fn founders_with_different_lists_elect_no_leader_together() {
    let mut site = Site::default();
    site.has_plain_transport = true;
    site.found(&[1], &[1, 2]).await;
    site.found(&[2], ALL).await;
    assert!(!site.writes(1).await && !site.writes(2).await);
    assert_eq!(site.history(1).others[&NodeId(2)], Conflict::OtherFounders);
}

#[tokio::test(start_paused = true)]
async fn caller_cannot_replace_the_record() {
    let mut site = Site::default();
    site.found(&[1], &[1]).await;
    site.write(1, "a").await;
    let change = MembershipChange::set_record(&Record::default());
    site.nodes[&1].change_membership(change, None).await.unwrap_err();
    assert!(site.history(1).id.is_some());
}

#[tokio::test(start_paused = true)]
async fn wiped_founder_that_hears_of_its_past_begins_nothing_and_is_admitted_without_a_restart() {
    for mut site in sites() {
        site.grow().await;
        site.wipe(&[1]).await;
        sleep(LONG).await;
        site.write(2, "meanwhile").await;
        site.found(&[1], &[1]).await;
        site.until(1, |it| it.has_lost_data).await;
        site.nodes[&1].campaign().await;
        assert!(!site.writes(1).await);
        let Some(Exclusion::DataLost { node, incarnation }) = site.nodes[&1].exclusion() else {
            panic!()
        };
        site.change(2, MembershipChange::Replace { node, incarnation }).await;
        assert_eq!(site.count(1).await, "2");
        assert_eq!((site.history(1).id, site.nodes[&1].exclusion()), (site.history(2).id, None));
    }
}

/// An old command names a predecessor, which may even run. It must not replace the healthy member. The admission
/// of a wrong number is undone.
#[tokio::test(start_paused = true)]
async fn lower_incarnation_is_admitted_only_if_it_runs_and_is_a_successor() {
    let mut site = Site::default();
    site.grow().await;
    sleep(LONG).await;
    let (first, node) = (site.nodes[&3].identity().incarnation, NodeId(3));
    site.stop(&[3]).await;
    let first_disk = site.disks.remove(&3).unwrap();
    let second = site.start(3, |node| node).await.identity().incarnation;
    site.nodes[&2].replace_member(node, second, WAIT_MAX).await.unwrap();
    let is_refused = async |site: &Site, number| {
        let outcome = site.nodes[&2].replace_member(node, number, WAIT_MAX).await;
        outcome.is_err_and(|it| it.to_string().contains("check the number"))
    };
    assert!(is_refused(&site, first).await);
    site.stop(&[3]).await;
    site.disks.insert(3, first_disk);
    site.start(3, |node| node).await;
    assert!(is_refused(&site, first).await);

    site.wipe(&[3]).await;
    site.has_early_clocks = true;
    let third = site.start(3, |node| node).await.identity().incarnation;
    assert!(third < first);
    site.nodes[&2].replace_member(node, third, WAIT_MAX).await.unwrap();
    site.change(2, MembershipChange::Replace { node, incarnation: Incarnation(u64::MAX / 2) })
        .await;
    site.nodes[&2].replace_member(node, third, WAIT_MAX).await.unwrap();
    site.stop(&[1]).await;
    site.write(3, "with its vote").await;
}

/// Both histories are young and implicit.
#[tokio::test(start_paused = true)]
async fn history_of_a_wiped_founder_yields_and_the_original_goes_on() {
    for mut site in sites() {
        with_second_history(&mut site, "usual").await;
        let second = site.history(1).id.unwrap();
        site.hub.heal_all();
        assert_eq!(yielded(&site, 1).await.history, second);
        site.write(2, "later").await;
        assert_eq!(site.count(3).await, "2");

        site.part(&[1]);
        let refused = site.builder(1).start().await;
        assert!(matches!(refused, Err(StartError::Yielded(_))), "{refused:?}");
        site.hub.heal_all();
        site.start(1, |node| node.confirm_history(second)).await;
        site.until(1, |it| !it.others.is_empty()).await;
        assert_eq!(site.count(1).await, "1", "it has kept its data");
        site.idle().await;
        site.stop(&[1]).await;
        site.start(1, |node| node).await;
        assert_eq!(site.count(1).await, "1", "one confirmation is enough");
    }
}

#[tokio::test(start_paused = true)]
async fn established_history_refuses_the_peer_and_alerts() {
    for way in ["token", "time", "command"] {
        let mut site = Site::default();
        with_second_history(&mut site, if way == "token" { "new" } else { "usual" }).await;
        match way {
            "time" => sleep(Duration::from_secs(601)).await,
            "command" => site.nodes[&1].confirm_history(),
            _ => {}
        }
        sleep(LONG).await;
        site.hub.heal_all();
        let (first, second) = (site.history(2).id, site.history(1).id);
        site.until(1, |it| it.others.values().any(|it| *it == Conflict::OtherHistory(first))).await;
        sleep(LONG).await;
        let alerts = [2, 3].map(|id| site.history(id).others.remove(&NodeId(1)));
        assert!(alerts.contains(&Some(Conflict::OtherHistory(second))), "{way}: {alerts:?}");
        site.stop(&[1]).await;
        site.start(1, |node| node).await;
        assert!(site.history(1).is_established, "{way}: the record has it");
        assert!(site.writes(1).await && site.writes(2).await);
        assert_eq!(site.nodes[&1].exclusion(), None);
        let metrics = raft_server_node::metrics::text(&site.nodes[&1].status().await);
        assert!(!metrics.contains("\nraft_peers_of_other_history 0\n"), "{metrics}");
    }
}

#[tokio::test(start_paused = true)]
async fn majority_that_was_wiped_yields_to_the_third_which_is_not_removed() {
    for mut site in sites() {
        site.found(ALL, ALL).await;
        site.write(3, "precious").await;
        site.write(3, "the next entry stores the commit index").await;
        sleep(LONG).await;
        site.stop(&[3]).await;
        site.wipe(&[1, 2]).await;
        site.found(&[1, 2], ALL).await;
        site.write(1, "other").await;
        site.found(&[3], ALL).await;
        yielded(&site, 1).await;
        yielded(&site, 2).await;
        assert_eq!((site.history(3).removal, site.nodes[&3].exclusion()), (None, None));
        let kept = site.nodes[&3].read(bytes("count"), super::cluster::LOCAL).await;
        assert_ne!(kept.unwrap().output, "0");
    }
}

/// The pins in its second entry are no sign that the cluster has served before.
#[tokio::test(start_paused = true)]
async fn history_whose_first_leader_needs_every_vote_begins_young() {
    let mut site = Site::default();
    site.needs_every_voter = true;
    site.found(ALL, ALL).await;
    site.write(1, "a").await;
    assert!(!site.until(1, |it| it.id.is_some()).await.is_established);
}

/// Founders that have lost their data wait for the last one, as with any bootstrap that needs every voter.
#[tokio::test(start_paused = true)]
async fn founders_that_are_wiped_one_by_one_begin_a_new_cluster() {
    let mut site = Site::default();
    site.needs_every_voter = true;
    site.found(ALL, ALL).await;
    site.write(1, "old").await;
    for &id in ALL {
        sleep(LONG).await;
        site.wipe(&[id]).await;
        site.found(&[id], ALL).await;
    }
    assert_eq!(site.count(1).await, "0");
}

#[tokio::test(start_paused = true)]
async fn member_that_was_replaced_stays_although_a_lagging_peer_has_its_earlier_incarnation() {
    let mut site = Site::default();
    site.found(&[1, 2, 3, 4, 5], &[1, 2, 3, 4, 5]).await;
    site.write(1, "a").await;
    sleep(LONG).await;
    site.part(&[5]);
    site.wipe(&[4]).await;
    let incarnation = site.start(4, |node| node).await.identity().incarnation;
    site.change(1, MembershipChange::Replace { node: NodeId(4), incarnation }).await;
    assert_eq!(site.count(4).await, "1");
    site.hub.heal(NodeId(4), NodeId(5));
    sleep(LONG).await;
    assert!(site.writes(4).await);
}

/// Both attempts have the same terms at the same indexes, and the second one has never met node 3.
#[tokio::test(start_paused = true)]
async fn member_of_a_first_attempt_takes_no_part_in_the_second() {
    for mut site in sites() {
        let attempt = async |site: &mut Site, ids: [u64; 2], writes: usize| {
            for id in ids {
                site.start(id, |node| node.create_cluster(NewCluster::empty(voters(ALL)))).await;
            }
            for _ in 0..writes {
                site.write(ids[1], "x").await;
            }
        };
        attempt(&mut site, [1, 3], 5).await;
        site.stop(&[3]).await;
        site.wipe(&[1]).await;
        attempt(&mut site, [1, 2], 8).await;
        site.start(3, |node| node).await;
        site.until(3, |it| !it.others.is_empty()).await;
        site.stop(&[1]).await;
        assert!(!site.writes(2).await && !site.writes(3).await, "they are no quorum");
        assert_eq!(site.nodes[&3].leadership().leader, None);
    }
}

#[tokio::test(start_paused = true)]
async fn cluster_with_a_founder_of_an_earlier_release_gets_its_identity_after_the_upgrade() {
    let mut site = Site::default();
    (site.earlier_release, site.needs_every_voter) = (vec![3], true);
    site.found(ALL, ALL).await;
    site.nodes[&1].campaign().await;
    site.write(3, "a").await;
    sleep(LONG).await;
    assert_eq!((site.nodes[&1].leadership().role, site.history(1).id), (RoleKind::Leader, None));

    site.earlier_release.clear();
    site.stop(&[3]).await;
    site.start(3, |node| node.allow_rollback(true)).await;
    sleep(LONG).await;
    assert_eq!(site.history(1).id, None);
    site.stop(&[3]).await;
    site.found(&[3], ALL).await;
    assert!(site.until(3, |it| it.id.is_some()).await.is_established);
}

#[tokio::test(start_paused = true)]
async fn founder_of_an_earlier_release_that_arrives_after_the_identity_is_refused() {
    let mut site = Site::default();
    site.found(&[1, 2], ALL).await;
    site.write(1, "a").await;
    site.earlier_release = vec![3];
    // Its campaign shows its term.
    let late = site.builder(3).bootstrap(voters(ALL));
    let mut store = site.disks[&3].1.restarted();
    store.recover().unwrap();
    let mut first = raft_core::Persist::bootstrap(voters(ALL));
    first.hard_state = Some(raft_core::HardState { term: raft_core::Term(1), ..<_>::default() });
    store.persist(&[first]).unwrap();
    drop(store);
    let late = late.start().await.unwrap();
    let known = site.until(1, |it| !it.others.is_empty()).await;
    assert_eq!(known.others[&NodeId(3)], Conflict::EarlierRelease);
    sleep(LONG).await;
    assert_eq!(late.status().await.raft.last_log, LogId::ORIGIN);
}

#[tokio::test(start_paused = true)]
async fn members_agree_on_the_version_that_all_support_and_refuse_one_that_goes_back() {
    let mut site = Site::default();
    site.needs_every_voter = true;
    for (id, version) in [(1, 3), (2, 2), (3, 1)] {
        site.start(id, |node| node.bootstrap(voters(ALL)).supports("rules", version)).await;
    }
    let first = site.until(1, |it| it.id.is_some()).await.agreements["rules"];
    assert_eq!(first.version, 1);
    site.stop(&[3]).await;
    site.start(3, |node| node.supports("rules", 5)).await;
    let raised =
        site.until(3, |it| it.agreements.get("rules").is_some_and(|it| it.version > 1)).await;
    assert!(
        raised.agreements["rules"].version == 2 && raised.agreements["rules"].since > first.since
    );

    site.stop(&[3]).await;
    site.start(3, |node| node.supports("rules", 1)).await;
    assert!(!site.writes(3).await && site.writes(1).await);
    assert_eq!(site.history(1).others[&NodeId(3)], Conflict::Unsupported("rules".to_owned()));
    let unusable = site.builder(4).supports("two words", 1).start().await;
    assert!(matches!(unusable, Err(StartError::Supports(_))));
}

#[tokio::test(start_paused = true)]
async fn node_that_allows_a_rollback_joins_a_cluster_with_an_identity() {
    let mut site = Site::default();
    site.found(&[1], &[1]).await;
    site.write(1, "a").await;
    site.start(2, |node| node.allow_rollback(true)).await;
    site.add(1, 2).await;
    assert_eq!(site.count(2).await, "1");
}

/// It was elected, and has stopped before another node got the first entry of its term.
#[tokio::test]
async fn founder_with_an_uncommitted_entry_takes_the_state_of_the_leader() {
    let (hub, log, snapshots) = (Hub::new(), MemLogStore::new(), MemSnapshotStore::new());
    let founder = |id, state: &'static str, log: MemLogStore, snapshots: MemSnapshotStore| {
        let (hub, machine) = (hub.clone(), Machine::default());
        let node = Node::builder()
            .config(super::threaded::config(id, |it| it.pre_vote = false))
            .bootstrap_from(voters(ALL), move |_| Ok(Box::new(bytes(state))))
            .store(log)
            .state_machine(machine.clone())
            .snapshots(SnapshotOptions::new(snapshots))
            .connect(move |inbox| Ok(hub.join(NodeId(id), inbox)));
        async { (node.start().await.unwrap(), machine) }
    };
    founder(1, "own\n", log.restarted(), snapshots.restarted()).await.0.shutdown().await;
    let term = log.hard_state().term.next();
    let entry = raft_core::Entry::empty(LogId::new(term, LogIndex(2)));
    let mut elected = raft_core::Persist::bootstrap(voters(ALL));
    (elected.reset, elected.entries) = (None, vec![entry].into());
    elected.hard_state = Some(raft_core::HardState { term, ..log.hard_state() });
    log.restarted().persist(&[elected]).unwrap();

    // The founder that starts last has the latest term from the clock.
    let _three = founder(3, "common\n", MemLogStore::new(), MemSnapshotStore::new()).await;
    let (two, _) = founder(2, "common\n", MemLogStore::new(), MemSnapshotStore::new()).await;
    two.campaign().await;
    within(two.leading()).await.unwrap();
    assert!(two.leadership().term > term);
    let (one, machine) = founder(1, "own\n", log.restarted(), snapshots.restarted()).await;
    within(one.history().wait_for(|it| it.id.is_some())).await.unwrap();
    one.wait_for_applied(LogIndex(2), WAIT_MAX).await.unwrap();
    assert_eq!(machine.commands(), ["common"]);
}

/// On real threads: the hub sends snapshots on its own.
#[tokio::test]
async fn founders_with_other_states_take_that_of_the_leader_and_keep_their_own() {
    let (hub, directory) = (Hub::new(), tempfile::tempdir().unwrap());
    let mut founders = Vec::new();
    for (id, state) in [(1, "ab\n"), (2, "ba\n"), (3, "c\n")] {
        let (identity, hub, machine) =
            (new_identity(raft_core::ClusterId(1), NodeId(id)), hub.clone(), Machine::default());
        let snapshots =
            FileSnapshotStore::open(directory.path().join(id.to_string()), identity).unwrap();
        let node = Node::builder()
            .identity(identity, Node::settings())
            .bootstrap_from(voters(ALL), move |_| Ok(Box::new(bytes(state))))
            .store(MemLogStore::new())
            .state_machine(machine.clone())
            .snapshots(SnapshotOptions::new(snapshots))
            .transport(move |inbox| Ok(Arc::new(hub.join(identity, inbox))));
        founders.push((node.start().await.unwrap(), machine, state));
    }
    let mut replaced = 0;
    for (node, machine, state) in &founders {
        node.read_within(bytes("count"), super::cluster::LINEARIZABLE, WAIT_MAX).await.unwrap();
        let kept = node
            .history_now()
            .replaced_state
            .map(|it| open_snapshot_file(it.kept_at.unwrap()).unwrap());
        assert_eq!(kept.is_none(), machine.commands() == [state.trim()]);
        if let Some(mut kept) = kept {
            let mut buffer = [0; 8];
            let length = SnapshotSource::read(&mut *kept, &mut buffer).unwrap();
            assert_eq!(&buffer[..length], state.as_bytes());
            replaced += 1;
        }
    }
    assert_eq!(replaced, 2);
    assert!(founders.iter().all(|it| it.1.commands() == founders[0].1.commands()));
}
