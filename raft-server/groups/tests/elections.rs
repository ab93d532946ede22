//! Groups sleep, elect at a pace, and spread their leaders.

use std::time::Duration;

use raft_core::NodeId;
use raft_server_groups::{GroupHost, HostLimits};
use raft_server_node::HostFinding;
use raft_transport_mem::Hub;

use crate::cluster::{create, member, read, three_hosts, until, write};

const GROUPS: u64 = 60;

fn all_sleep(hosts: &[GroupHost]) -> bool {
    hosts.iter().all(|host| host.status().asleep as u64 == GROUPS)
}

fn leading(hosts: &[GroupHost]) -> Vec<usize> {
    hosts.iter().map(|host| host.status().leading).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn idle_groups_sleep_and_a_request_at_any_member_wakes_one() {
    let hosts = three_hosts(&Hub::new(), |it| it.sleep_after(Duration::ZERO)).await;
    create(&hosts, 0..GROUPS).await;
    for host in &hosts {
        until("all sleep", || all_sleep(&hosts)).await;
        write(host, 7, "a").await;
    }
    assert_eq!(read(&hosts[0], 7).await, "aaa");
    until("all sleep again", || all_sleep(&hosts)).await;
    let mut findings = Vec::new();
    // A machine under load may wake it.
    for _ in 0..100 {
        findings.extend(member(&hosts[0], 7).explain().await.host);
    }
    assert!(findings.contains(&HostFinding::Asleep));
}

/// No request arrives: the hosts alone notice the loss, and the return.
#[tokio::test(flavor = "multi_thread")]
async fn leaders_of_a_lost_host_are_replaced_at_a_pace_and_return_to_it() {
    let (hub, mut limits) = (Hub::new(), HostLimits::default());
    limits.elections_max = 8;
    let hosts = three_hosts(&hub, |it| it.limits(limits).sleep_after(Duration::ZERO)).await;
    create(&hosts, 0..GROUPS).await;
    let is_spread = || all_sleep(&hosts) && leading(&hosts).iter().all(|&count| count >= 12);
    until("the leaders are spread", is_spread).await;

    hub.isolate(NodeId(1));
    until("the others lead all", || {
        assert!(hosts.iter().all(|host| host.status().elections <= 8));
        leading(&hosts)[0] == 0 && leading(&hosts[1..]).iter().sum::<usize>() as u64 == GROUPS
    })
    .await;
    until("they sleep without the lost host", || all_sleep(&hosts[1..])).await;
    until("that queues its hopeless elections", || hosts[0].status().elections_queued > 0).await;
    assert!(hosts[0].explain().to_string().contains("no connection to host 2"));

    hub.heal_all();
    until("the leaders are spread again", is_spread).await;
}
