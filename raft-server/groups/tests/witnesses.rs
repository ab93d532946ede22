//! Hosts that are witnesses in some of their groups.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use raft_core::{GroupId, NodeId};
use raft_server_groups::{Decommission, GroupHost, Start};
use raft_server_node::{BoxError, NewCluster};
use raft_storage::{MemLogStore, MemSnapshotStores, new_identity};
use raft_transport_mem::Hub;
use tokio::sync::mpsc;

use crate::cluster::{CLUSTER, PATIENCE, builder, member, read, three_hosts, until, voters, write};
use crate::machine::Text;

/// Host N is the witness of group N.
async fn three_groups(hub: &Hub) -> Vec<GroupHost> {
    with_groups(three_hosts(hub, |it| it.sleep_after(Duration::from_millis(50))).await).await
}

async fn with_groups(hosts: Vec<GroupHost>) -> Vec<GroupHost> {
    for (group, full) in [(1, 1), (2, 2), (3, 0)] {
        for (node, host) in (1..).zip(&hosts) {
            let start = Start::create(NewCluster::empty(voters(1..=3).with_witness(NodeId(group))));
            if node == group {
                host.create_witness(GroupId(group), start).await.unwrap();
            } else {
                host.create(GroupId(group), start, Text::default()).await.unwrap();
            }
        }
        write(&hosts[full], group, "a").await;
    }
    hosts
}

#[tokio::test]
async fn recovered_witness_opens_no_state_machine_and_passes_a_write_on() {
    let hub = Hub::new();
    let hosts = three_groups(&hub).await;
    hub.isolate(NodeId(2));
    read(&hosts[0], 3).await;
    write(&hosts[0], 3, "b").await;
    member(&hosts[0], 3).shutdown().await;
    hub.heal_all();
    let unopened = |_| Err::<Text, BoxError>("it has no state machine".into());
    let salvaged = hosts[2].salvage(GroupId(3), unopened, Text::default()).await;
    assert!(salvaged.unwrap_err().to_string().contains("is a witness"));
    assert_eq!(hosts[2].recover(unopened).await.started, [GroupId(3)]);
    assert_eq!(read(&hosts[1], 3).await, "ab");
}

#[tokio::test]
async fn witness_that_has_lost_its_marker_is_recovered_as_one() {
    let (hub, log, identity) = (Hub::new(), MemLogStore::new(), new_identity(CLUSTER, NodeId(3)));
    let third = async || {
        let hub = hub.clone();
        let host =
            GroupHost::builder(identity).store(log.restarted()).snapshots(MemSnapshotStores::new());
        host.connect(move |inbox| Ok(hub.join(NodeId(3), inbox))).start().await.unwrap()
    };
    let full = |node| builder(&hub, node).start();
    let hosts = vec![full(1).await.unwrap(), full(2).await.unwrap(), third().await];
    let hosts = with_groups(hosts).await;
    hub.isolate(NodeId(2));
    read(&hosts[0], 3).await;
    write(&hosts[0], 3, "b").await;
    hosts[2].shutdown().await;

    let again = third().await;
    let recovery = again.recover(|_| Ok(Text::default())).await;
    assert!(recovery.started.contains(&GroupId(3)), "{recovery:?}");
    assert!(member(&again, 3).is_witness());
}

#[tokio::test]
async fn drain_passes_the_witnesses_over_and_their_groups_sleep() {
    let hosts = three_groups(&Hub::new()).await;
    hosts[0].drain(PATIENCE).await.unwrap();
    let leader = |group| member(&hosts[0], group).leadership().leader.map(NodeId::get);
    until("the other full members lead", || [leader(2), leader(3)] == [Some(3), Some(2)]).await;
    until("all sleep", || hosts.iter().all(|it| it.status().asleep == 3)).await;
    let report = hosts[1].report().await;
    assert_eq!(Vec::from_iter(report.members().map(|it| it.is_witness)), [false, true, false]);
}

#[tokio::test]
async fn decommission_replaces_each_member_by_one_of_its_kind() {
    let hub = Hub::new();
    let hosts = three_groups(&hub).await;
    let spare = builder(&hub, 4).start().await.unwrap();
    let (joining, runtime) = (spare.clone(), tokio::runtime::Handle::current());
    spare.on_unknown_group(move |unknown| {
        let (host, group) = (joining.clone(), unknown.group);
        if unknown.is_witness {
            runtime.spawn(async move { host.create_witness(group, Start::join()).await });
        } else if unknown.is_from_leader {
            runtime.spawn(async move { host.create(group, Start::join(), Text::default()).await });
        }
    });
    until("it is connected", || hosts[2].explain().findings.is_empty()).await;
    let plan = Decommission::new(NodeId(3)).replacements([NodeId(4)]);
    hosts[2].decommission(&plan, PATIENCE).await.unwrap();
    assert_eq!([1, 2, 3].map(|group| member(&spare, group).is_witness()), [false, false, true]);
    assert_eq!(read(&spare, 1).await, "a");
}

#[tokio::test]
async fn host_that_has_lost_its_disk_is_told_its_kind_in_a_busy_group() {
    let hub = Hub::new();
    let hosts = with_groups(three_hosts(&hub, |it| it).await).await;
    hosts[2].shutdown().await;
    let began = Instant::now();
    while began.elapsed() < Duration::from_secs(1) {
        write(&hosts[0], 3, "").await;
    }
    let (empty, (told, mut kinds)) = (builder(&hub, 3).start().await.unwrap(), mpsc::channel(1));
    empty.on_unknown_group(move |unknown| {
        if unknown.group == GroupId(3) && unknown.is_from_leader {
            let _ = told.try_send(unknown.is_witness);
        }
    });
    while kinds.is_empty() && began.elapsed() < PATIENCE {
        write(&hosts[0], 3, "").await;
    }
    assert_eq!(kinds.try_recv(), Ok(true));
    let incarnation =
        empty.create_witness(GroupId(3), Start::join()).await.unwrap().identity().incarnation;

    member(&hosts[0], 3).replace_member(NodeId(3), incarnation, PATIENCE).await.unwrap();
}

#[tokio::test]
async fn witness_that_is_low_on_space_keeps_nothing_for_a_silent_full_member() {
    let (hub, mut hosts) = (Hub::new(), Vec::new());
    for (node, free) in [(1, 1 << 40), (2, 1 << 40), (3, 900 << 20)] {
        let host = builder(&hub, node).reserve_bytes(1 << 30).free_bytes(move || Ok(free));
        hosts.push(host.start().await.unwrap());
    }
    let start = || Start::empty(voters(1..=2).with_witness(NodeId(3)));
    let witness = hosts[2].create_witness(GroupId(1), start()).await.unwrap();
    for host in &hosts[..2] {
        host.create(GroupId(1), start(), Text::default()).await.unwrap();
    }
    let leader = member(&hosts[0], 1);
    leader.transfer_leadership_within(Some(NodeId(1)), PATIENCE).await.unwrap();
    hub.isolate(NodeId(2));
    let lacked = leader.status().await.raft.last_log.index.next();
    let dropped = async {
        while witness.status().await.raft.first_index <= lacked {
            leader.propose_within("a".into(), PATIENCE).await.unwrap();
        }
    };
    tokio::time::timeout(PATIENCE, dropped).await.unwrap();
    for _ in 0..64 {
        leader.propose_within(vec![b'a'; 128 << 10].into(), PATIENCE).await.unwrap();
    }
    assert!(witness.status().await.raft.log_bytes < 6 << 20);
    let report = hosts[0].report().await;
    assert!(report.members().any(|it| it.full_copies == Some(1)));
}

/// No group has enough entries for a step, and no write follows the shortage.
#[tokio::test]
async fn witnesses_of_sleeping_groups_shed_their_logs_and_sleep_again() {
    const GROUPS: u64 = 8;
    let (hub, free) = (Hub::new(), Arc::new(AtomicU64::new(1 << 40)));
    let mut hosts = Vec::new();
    for node in 1..=3 {
        let free = if node == 3 { Arc::clone(&free) } else { Arc::new(AtomicU64::new(1 << 40)) };
        let host =
            builder(&hub, node).reserve_bytes(1 << 30).sleep_after(Duration::from_millis(50));
        hosts
            .push(host.free_bytes(move || Ok(free.load(Ordering::Relaxed))).start().await.unwrap());
    }
    let start = || Start::empty(voters(1..=2).with_witness(NodeId(3)));
    for group in 0..GROUPS {
        hosts[2].create_witness(GroupId(group), start()).await.unwrap();
        for host in &hosts[..2] {
            host.create(GroupId(group), start(), Text::default()).await.unwrap();
        }
        write(&hosts[0], group, "a").await;
    }
    hosts[1].drain(PATIENCE).await.unwrap();
    hosts[1].shutdown().await;
    for group in 0..GROUPS {
        let command = vec![b'a'; 128 << 10].into();
        member(&hosts[0], group).propose_within(command, PATIENCE).await.unwrap();
    }
    let all_sleep = || [0, 2].iter().all(|&host| hosts[host].status().asleep as u64 == GROUPS);
    until("all sleep", all_sleep).await;
    assert!(hosts[2].status().log_live_bytes > GROUPS * (128 << 10));
    free.store(0, Ordering::Relaxed);
    until("they shed", || hosts[2].status().log_live_bytes < 128 << 10).await;
    until("all sleep again", all_sleep).await;
}
