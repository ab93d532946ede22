//! A group has one history, and its member is destroyed only with proof of its removal.

use bytes::Bytes;
use raft_core::{GroupId, MemberInfo, MembershipChange, NodeId, PromoteWhen};
use raft_server_groups::{GroupError, GroupHost, HostEvent, Start};
use raft_server_node::{Exclusion, NewCluster, StartError, StopReason};
use raft_transport_mem::Hub;
use tokio::time::timeout;

use crate::cluster::{PATIENCE, builder, create, member, read, three_hosts, until, voters, write};
use crate::machine::Text;

const GROUP: GroupId = GroupId(0);

async fn change(host: &GroupHost, change: MembershipChange) {
    member(host, 0).change_membership_within(change, None, PATIENCE).await.expect("it is made");
}

async fn add(host: &GroupHost, node: u64) {
    let node = NodeId(node);
    change(host, MembershipChange::AddLearner { node, info: MemberInfo::default() }).await;
    change(host, MembershipChange::Promote { node, when: PromoteWhen::CaughtUp }).await;
}

async fn join(host: &GroupHost) {
    host.create(GROUP, Start::join(), Text::default()).await.expect("it is created");
}

/// The first host founds the group alone, adds the others, writes, and stops.
async fn grow_and_lose_the_founder(hosts: &[GroupHost]) {
    create(&hosts[..1], 0..1).await;
    for (node, host) in (2..).zip(&hosts[1..]) {
        join(host).await;
        add(&hosts[0], node).await;
    }
    write(&hosts[0], 0, "a").await;
    hosts[0].shutdown().await;
}

#[tokio::test]
async fn group_that_a_wiped_host_founds_again_yields() {
    let hub = Hub::new();
    let hosts = three_hosts(&hub, |host| host).await;
    grow_and_lose_the_founder(&hosts).await;

    let wiped = builder(&hub, 1).start().await.unwrap();
    hub.isolate(NodeId(1));
    create(std::slice::from_ref(&wiped), 0..1).await;
    write(&wiped, 0, "X").await;
    let second = member(&wiped, 0);
    hub.heal_all();
    let reason = timeout(PATIENCE, second.stopped()).await.unwrap();
    let StopReason::Yielded(yielded) = reason else { panic!("{reason}") };
    assert_eq!(read(&hosts[1], 0).await, "a");

    until("the host knows of the stop", || wiped.group(GROUP).is_none()).await;
    let failed = wiped.recover(|_| Ok(Text::default())).await.failed;
    assert!(matches!(failed[..], [(_, GroupError::Start(StartError::Yielded(_)))]), "{failed:?}");
    wiped.confirm_history(GROUP, yielded.history);
    assert_eq!(wiped.recover(|_| Ok(Text::default())).await.started, [GROUP]);
    until("it alerts", || wiped.explain().to_string().contains("another history")).await;
    assert_eq!(read(&wiped, 0).await, "X");
}

#[tokio::test]
async fn members_that_a_recovery_has_left_behind_stop_until_they_are_marked_as_fixed() {
    let hub = Hub::new();
    let hosts = three_hosts(&hub, |host| host).await;
    create(&hosts, 0..2).await;
    write(&hosts[0], 0, "a").await;
    let old = [member(&hosts[1], 0), member(&hosts[2], 0)];
    let is_pinned =
        || old.iter().all(|it| it.committed_membership().incarnation(it.identity().node).is_some());
    until("the members are pinned", is_pinned).await;

    hub.isolate(NodeId(1));
    let salvaged = hosts[0].salvage(GROUP, |_| Ok(Text::default()), Text::default()).await.unwrap();
    hosts[0].destroy(GROUP).await.unwrap();
    let start = Start::create(NewCluster::from_backup(voters([1]), salvaged));
    hosts[0].create(GROUP, start, Text::default()).await.unwrap();
    write(&hosts[0], 0, "X").await;
    write(&hosts[1], 0, "b").await;
    hub.heal_all();
    for member in old {
        let reason = timeout(PATIENCE, member.stopped()).await.unwrap();
        assert!(matches!(reason, StopReason::LeftBehind(_)), "{reason}");
    }
    assert_eq!(write(&hosts[1], 1, "c").await, "c", "the other group goes on");

    hosts[0].destroy(GROUP).await.unwrap();
    for host in &hosts[1..] {
        until("the host knows of the stop", || host.group(GROUP).is_none()).await;
        let failed = host.recover(|_| Ok(Text::default())).await.failed;
        assert!(
            matches!(failed[..], [(_, GroupError::Start(StartError::LeftBehind(_)))]),
            "{failed:?}"
        );
        host.mark_fixed(GROUP).await.unwrap();
        assert_eq!(host.recover(|_| Ok(Text::default())).await.started, [GROUP]);
    }
    assert_eq!(read(&hosts[1], 0).await, "ab");
}

#[tokio::test]
async fn group_that_is_founded_again_with_a_new_token_goes_on() {
    let hub = Hub::new();
    let hosts = three_hosts(&hub, |host| host.token("first")).await;
    grow_and_lose_the_founder(&hosts).await;

    let wiped = builder(&hub, 1).token("second").start().await.unwrap();
    create(std::slice::from_ref(&wiped), 0..1).await;
    write(&wiped, 0, "X").await;
    until("it alerts", || wiped.explain().to_string().contains("another history")).await;
    assert_eq!((read(&wiped, 0).await, read(&hosts[1], 0).await), ("X".into(), "a".into()));
}

/// No host of the group is left to tell the founder.
#[tokio::test]
async fn member_that_returns_over_a_tombstone_elects_no_founder() {
    let hub = Hub::new();
    let hosts = three_hosts(&hub, |host| host).await;
    join(&hosts[1]).await;
    hosts[1].destroy(GROUP).await.unwrap();
    join(&hosts[1]).await;
    let start = Start::from_state(voters([1, 2]), |_| Ok(Box::new(Bytes::from("a"))));
    let founder = hosts[0].create(GROUP, start, Text::default()).await.unwrap();
    until("it is refused", || !founder.refusals().borrow().is_empty()).await;
    assert_eq!(founder.leadership().leader, None);
}

#[tokio::test]
async fn proof_of_a_removal_destroys_a_member_unless_it_was_added_again() {
    let hub = Hub::new();
    let hosts = three_hosts(&hub, |host| host).await;
    create(&hosts, 0..1).await;
    write(&hosts[2], 0, "a").await;
    let mut events = hosts[2].events();
    let mut remove = async || {
        hub.isolate(NodeId(3));
        read(&hosts[0], 0).await;
        change(&hosts[0], MembershipChange::Remove { node: NodeId(3) }).await;
        hub.heal_all();
        loop {
            if let Some(HostEvent::GroupRemoved(GROUP, proof)) =
                timeout(PATIENCE, events.next()).await.unwrap()
            {
                break proof;
            }
        }
    };
    let old = remove().await;
    assert_eq!(member(&hosts[2], 0).exclusion(), Some(Exclusion::NotAMember { node: NodeId(3) }));
    add(&hosts[0], 3).await;
    assert_eq!(read(&hosts[2], 0).await, "a");
    assert!(matches!(hosts[2].destroy_removed(GROUP, old).await, Err(GroupError::NotRemoved(_))));

    let new = remove().await;
    assert!(matches!(hosts[2].destroy_removed(GROUP, old).await, Err(GroupError::NotRemoved(_))));
    hosts[2].destroy_removed(GROUP, new).await.unwrap();
    assert!(hosts[2].is_destroyed(GROUP));
}
