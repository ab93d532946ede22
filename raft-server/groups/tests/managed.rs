//! Groups with sessions and rolling upgrades.

use raft_core::{GroupId, MembershipChange, NodeId, Priority};
use raft_server_groups::{GroupHost, GroupMachine, Start};
use raft_server_node::NewCluster;
use raft_server_node::typed::{CommandId, InMemory, Managed, Upgrade, encode};
use raft_transport_mem::Hub;

use crate::cluster::{PATIENCE, member, three_hosts, until, voters};
use crate::shards::world::{DIVERGING, LaterWords, Words};

fn first() -> GroupMachine {
    GroupMachine::managed(Managed::new(InMemory(Words::default())))
}

fn both(waits: bool) -> GroupMachine {
    let machine = Upgrade::<Words, LaterWords>::new(Words::default());
    GroupMachine::managed(Managed::new(machine).upgrade_on_command(waits))
}

async fn session_at(host: &GroupHost, group: u64) -> u64 {
    member(host, group).open_session_within("web", PATIENCE).await.unwrap()
}

/// Returns whether the word was new.
async fn execute(host: &GroupHost, group: u64, id: CommandId<'_>, word: &[u8]) -> bool {
    let (member, command) = (member(host, group), encode(&word).unwrap());
    member.execute_within(Some(id), &command, PATIENCE).await.unwrap() == encode(&true).unwrap()
}

/// Group 1 switches by itself, and group 2 on command, when it is asleep.
#[tokio::test]
async fn group_keeps_its_sessions_through_a_rolling_upgrade() {
    let hosts = three_hosts(&Hub::new(), |it| it).await;
    for (host, group) in hosts.iter().flat_map(|host| [(host, 1), (host, 2)]) {
        let start = Start::create(NewCluster::empty(voters(1..=3)));
        host.create_with(GroupId(group), start, first()).await.unwrap();
    }
    let session = session_at(&hosts[0], 1).await;
    let id = CommandId { owner: "web", session, serial: 1 };
    for host in &hosts {
        assert!(execute(host, 1, id, b"a").await);
    }
    for host in &hosts {
        assert_eq!(member(host, 1).machine_versions(), Some((1, 1)));
        for group in [1, 2] {
            member(host, group).shutdown().await;
        }
        until("they have stopped", || [1, 2].iter().all(|&it| host.group(GroupId(it)).is_none()))
            .await;
        assert!(host.recover_with(|it| Ok(both(it.group == GroupId(2)))).await.failed.is_empty());
    }
    let has_version = |group, version| {
        hosts.iter().all(|it| member(it, group).machine_versions() == Some((version, 2)))
    };
    until("group 1 switches", || has_version(1, 2)).await;
    assert!(execute(&hosts[1], 1, id, b"a").await);
    assert!(!execute(&hosts[1], 1, CommandId { serial: 2, ..id }, b"n").await);

    until("all sleep", || hosts.iter().all(|it| it.status().asleep == 2)).await;
    assert!(has_version(2, 1));
    let leader = member(&hosts[0], 2).wait_for_leader(PATIENCE).await.unwrap();
    let leader = hosts.iter().find(|it| it.identity_of(GroupId(2)).node == leader).unwrap();
    member(leader, 2).upgrade(PATIENCE).await.unwrap();
    until("group 2 switches", || has_version(2, 2)).await;
}

#[tokio::test]
async fn group_that_diverges_reports_it() {
    let hosts = three_hosts(&Hub::new(), |it| it).await;
    for host in &hosts {
        host.create_with(GroupId(1), Start::create(NewCluster::empty(voters(1..=3))), first())
            .await
            .unwrap();
    }
    let member = member(&hosts[0], 1);
    let session = session_at(&hosts[0], 1).await;
    execute(&hosts[0], 1, CommandId { owner: "web", session, serial: 1 }, DIVERGING).await;
    let change = MembershipChange::SetPriority { node: NodeId(1), priority: Priority(200) };
    member.change_membership_within(change, None, PATIENCE).await.unwrap();
    until("it is reported", || !member.divergences().borrow().is_empty()).await;
}
