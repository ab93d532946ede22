//! Leaderships leave a host that is sick or stops, and are not given back to it.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::future::join_all;
use raft_core::ports::LogStore;
use raft_core::{GroupId, NodeId};
use raft_server_groups::{GroupHost, GroupHostBuilder, Start};
use raft_server_node::Health;
use raft_storage::MemLogStore;
use raft_storage::shared_log::{SharedLog, SharedLogOptions};
use raft_transport_mem::Hub;

use crate::cluster::{PATIENCE, builder, create, member, three_hosts, until, voters, write};
use crate::machine::{Gate, Text};

const GROUPS: u64 = 9;

fn sleepy(builder: GroupHostBuilder) -> GroupHostBuilder {
    builder.sleep_after(Duration::from_millis(50))
}

async fn lead(host: &GroupHost, node: u64, group: u64) {
    let member = member(host, group);
    while member.transfer_leadership_within(Some(NodeId(node)), PATIENCE).await.is_err() {}
}

async fn until_asleep(hosts: &[GroupHost]) {
    until("all sleep", || hosts.iter().all(|it| it.status().asleep == it.status().groups)).await;
}

#[tokio::test]
async fn host_whose_state_machines_hang_loses_its_leaders() {
    let (hosts, gate) = (three_hosts(&Hub::new(), sleepy).await, Gate::default());
    for (host, node) in hosts.iter().zip(1..) {
        let machine = if node == 3 { Text::behind(&gate) } else { Text::default() };
        host.create(GroupId(0), Start::empty(voters(1..=3)), machine).await.unwrap();
    }
    lead(&hosts[2], 3, 0).await;
    gate.set_closed(true);
    write(&hosts[0], 0, "a").await;
    until("it is stalled", || member(&hosts[2], 0).health() == Health::Stalled).await;
    until("another host leads", || hosts[2].status().leading == 0).await;
    let back = member(&hosts[0], 0);
    assert!(
        back.transfer_leadership_within(Some(NodeId(3)), Duration::from_secs(1)).await.is_err()
    );
    gate.set_closed(false);
}

#[tokio::test]
async fn host_with_little_space_has_no_leaders_and_its_groups_sleep() {
    let (hub, is_low) = (Hub::new(), Arc::new(AtomicBool::new(false)));
    let measured = Arc::clone(&is_low);
    let third = builder(&hub, 3).snapshot_options(move |options| {
        let is_low = Arc::clone(&measured);
        options.disk(1 << 20, move || Ok(if is_low.load(Ordering::Relaxed) { 0 } else { 1 << 30 }))
    });
    let builders = [builder(&hub, 1), builder(&hub, 2), third];
    let hosts = join_all(builders.map(|it| async { sleepy(it).start().await.unwrap() })).await;
    create(&hosts, 0..GROUPS).await;
    until("it leads", || hosts[2].status().leading > 0).await;
    until_asleep(&hosts).await;

    is_low.store(true, Ordering::Relaxed);
    let sleep_elsewhere = |host: &GroupHost| {
        let status = host.status();
        (status.asleep, status.without_leader, hosts[2].status().leading) == (status.groups, 0, 0)
    };
    until("the groups sleep with other leaders", || hosts.iter().all(sleep_elsewhere)).await;
    is_low.store(false, Ordering::Relaxed);
    until("it leads again", || hosts[2].status().leading > 0).await;
}

#[tokio::test]
async fn host_hands_over_its_leaders_before_it_stops() {
    let patient = |builder: GroupHostBuilder| {
        let mut settings = GroupHost::settings();
        settings.election_timeout_min = PATIENCE;
        let mut limits = raft_server_groups::HostLimits::default();
        limits.shutdown_time_max = PATIENCE;
        sleepy(builder).settings(settings).limits(limits)
    };
    let hosts = three_hosts(&Hub::new(), patient).await;
    create(&hosts, 0..GROUPS).await;
    join_all((0..GROUPS).map(|group| lead(&hosts[0], 1, group))).await;
    until_asleep(&hosts).await;
    let members = Vec::from_iter((0..GROUPS).map(|group| member(&hosts[0], group)));
    hosts[0].shutdown().await;
    for member in members {
        assert!(matches!(member.leadership().leader, Some(NodeId(2 | 3))), "{member:?}");
    }
}

#[tokio::test]
async fn group_stores_its_commit_index_when_it_falls_asleep() {
    let log = MemLogStore::new();
    let host = sleepy(builder(&Hub::new(), 1)).store(log.restarted()).start().await.unwrap();
    create(std::slice::from_ref(&host), 0..1).await;
    write(&host, 0, "a").await;
    until_asleep(std::slice::from_ref(&host)).await;
    // These return after the cycle in which it fell asleep, and after the writes of that cycle.
    let commit = member(&host, 0).status().await.raft.commit_index;
    host.mark_fixed(GroupId(0)).await.unwrap();
    let store: Box<dyn LogStore> = Box::new(log.restarted());
    let stored = SharedLog::open(store, SharedLogOptions::default()).unwrap();
    assert_eq!(stored.recovered(GroupId(0)).unwrap().hard_state.commit, commit);
}
