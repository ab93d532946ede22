//! Groups are created explicitly, restored and salvaged.

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use raft_core::GroupId;
use raft_server_groups::{GroupError, GroupHost, Start};
use raft_server_node::{CapturedState, NewCluster};
use raft_transport_mem::Hub;

use crate::cluster::{PATIENCE, create, member, read, three_hosts, voters, write};
use crate::machine::Text;

const GROUP: GroupId = GroupId(1);

#[tokio::test]
async fn only_a_restore_founds_a_destroyed_group_again() {
    let (hosts, directory) =
        (three_hosts(&Hub::new(), |it| it).await, tempfile::tempdir().unwrap());
    let empty = || Start::create(NewCluster::empty(voters(1..=3)));
    for host in &hosts {
        host.create(GROUP, empty(), Text::default()).await.unwrap();
    }
    write(&hosts[0], 1, "a").await;
    let file = directory.path().join("backup");
    member(&hosts[1], 1).save_backup(&file, PATIENCE).await.unwrap();
    for _ in 0..2 {
        assert_eq!(write(&hosts[0], 1, "b").await, "ab");
        let term = member(&hosts[0], 1).leadership().term;
        for host in &hosts {
            host.destroy(GROUP).await.unwrap();
        }
        for host in &hosts {
            let refused = host.create(GROUP, empty(), Text::default()).await;
            assert!(matches!(refused, Err(GroupError::Destroyed(_))), "{refused:?}");
            let backup =
                NewCluster::from_backup(voters(1..=3), CapturedState::open(&file).unwrap());
            host.create(GROUP, Start::create(backup), Text::default()).await.unwrap();
        }
        assert_eq!(read(&hosts[2], 1).await, "a");
        assert!(member(&hosts[2], 1).leadership().term > term);
    }
}

/// Only hosts 1 and 2 have the last write. The other group does not notice.
#[tokio::test]
async fn group_that_has_lost_its_quorum_continues_from_a_survivor() {
    let hosts = three_hosts(&Hub::new(), |it| it).await;
    create(&hosts, 1..3).await;
    write(&hosts[0], 1, "a").await;
    member(&hosts[0], 1).compact().await.unwrap();
    hosts[2].destroy(GROUP).await.unwrap();
    // Host 3 may have led. However this ends, there is another leader then.
    member(&hosts[0], 1).transfer_leadership_within(Some(1.into()), PATIENCE).await.ok();
    write(&hosts[0], 1, "b").await;
    hosts[1].destroy(GROUP).await.unwrap();

    let survivor = &hosts[0];
    let salvage = |group| survivor.salvage(group, |_| Ok(Text::default()), Text::default());
    assert!(matches!(salvage(GroupId(9)).await, Err(GroupError::Unknown(_))));
    salvage(GROUP).await.unwrap();
    assert!(survivor.group(GROUP).is_none());
    assert_eq!(survivor.recover(|_| Ok(Text::default())).await.started, [GROUP]);
    let start = Start::create(NewCluster::from_backup(voters([1]), salvage(GROUP).await.unwrap()));
    survivor.destroy(GROUP).await.unwrap();
    survivor.create(GROUP, start, Text::default()).await.unwrap();
    assert_eq!(write(survivor, 1, "c").await, "abc");
    assert_eq!(write(survivor, 2, "d").await, "d");
}

/// Each founder takes its first term from its own clock, so the one that campaigns first may have the lowest.
#[tokio::test]
async fn founders_in_different_terms_need_no_election_timeout() {
    let mut settings = GroupHost::settings();
    settings.election_timeout_min = PATIENCE * 10;
    settings.heartbeat_interval = Duration::from_millis(50);
    let hosts = three_hosts(&Hub::new(), |it| it.settings(settings.clone())).await;
    let start = || Start::from_state(voters(1..=3), |_| Ok(Box::new(Bytes::from("a"))));
    for host in &hosts {
        let created = (0..10).map(|group| host.create(GroupId(group), start(), Text::default()));
        assert!(join_all(created).await.iter().all(Result::is_ok));
    }
    assert_eq!(join_all((0..10).map(|group| read(&hosts[0], group))).await, ["a"; 10]);
}
