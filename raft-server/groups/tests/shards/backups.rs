//! Routes, backups and drops.

use raft_core::{GroupId, NodeId};
use raft_server_groups::shards::{
    Activity, KeyRange, LostRange, ShardBackup, ShardError, Upgrades,
};
use tokio::time::Instant;

use super::site::{LONG, Program, Site};
use super::world::{LEFT, RIGHT};
use crate::cluster::{PATIENCE, until, voters};

const NEW: GroupId = GroupId(9);

/// Restores all keys on the hosts 4 and 5 of a new cluster.
async fn restored(program: Program, backup: &ShardBackup) -> Site {
    let (site, all) =
        (Site::running(program, 5).await, LostRange::confirm_stopped(KeyRange::default(), []));
    for node in [4, 5] {
        site.at(node).restore(NEW, voters([4, 5]), &all, backup, PATIENCE).await.unwrap();
    }
    site
}

#[tokio::test(start_paused = true)]
async fn any_host_finds_a_key_without_waiting_for_an_outdated_or_silent_host() {
    let mut site = Site::with_two_shards(Program::Plain, 5).await;
    site.hub.isolate(NodeId(3));
    site.shift(1, RIGHT, 3, 4).await;
    site.split(1, RIGHT, b"t", NEW).await;
    site.stop(&[3]).await;
    let began = Instant::now();
    let route = site.at(5).locate(b"z", PATIENCE).await.unwrap();
    assert!(began.elapsed().as_millis() < 500, "{:?}", began.elapsed());
    assert_eq!(route.shard.group, NEW);
    assert!(route.shard.members().eq([1, 2, 4].map(NodeId)) && route.shard.is_voter(route.host));

    // It still has the key in `RIGHT`.
    site.hub.heal_all();
    site.start(&[3]).await;
    assert_eq!(site.at(3).find(b"z").unwrap().group, RIGHT);
    assert_eq!(site.at(3).locate(b"z", PATIENCE).await.unwrap().shard.group, NEW);
    site.stop(&[1, 2]).await;
    let lost = site.at(4).locate(b"z", LONG).await;
    assert!(matches!(lost, Err(ShardError::NoOwner(_))), "{lost:?}");
}

#[tokio::test(start_paused = true)]
async fn backup_during_splits_and_merges_restores_into_a_new_cluster() {
    let (site, directory) =
        (Site::with_two_shards(Program::Managed, 4).await, tempfile::tempdir().unwrap());
    let (large, id) = (vec![b'y'; 300 << 10], site.session(1, RIGHT).await);
    site.put(1, &large).await;
    assert!(site.execute(1, RIGHT, id, b"x").await.unwrap());
    let reshape = async {
        for at in [b"m", b"c", b"w"].into_iter().cycle() {
            site.at(1)
                .merge(LEFT, &site.at(1).find(b"z").unwrap().keys.start, PATIENCE)
                .await
                .unwrap();
            site.at(1).split(LEFT, at, None, PATIENCE).await.unwrap();
        }
    };
    let back_up = async {
        for number in 0..12 {
            let (word, path) =
                ([b'a' + 2 * number, b'!'], directory.path().join(number.to_string()));
            site.put(2, &word).await;
            site.at(4).backup(&KeyRange::default(), Some(&path), PATIENCE).await.unwrap();
            let new = restored(Program::Managed, &ShardBackup::open(&path).unwrap()).await;
            for word in [&b"a"[..], b"m", b"z", &word, &large] {
                assert_eq!(new.has(5, word).await, Some(true), "backup {number}");
            }
            assert!(new.execute(4, NEW, id, b"x").await.unwrap());
        }
    };
    tokio::select! {
        biased;
        () = reshape => {}
        () = back_up => {}
    }
}

#[tokio::test(start_paused = true)]
async fn backup_during_an_upgrade_restores_with_the_later_version() {
    let program = Program::Both(Upgrades::OnCommand);
    let site = Site::with_two_shards(program, 3).await;
    let leader = site.member(1, LEFT).await.leadership().leader.unwrap();
    site.member(leader.get(), LEFT).await.upgrade(PATIENCE).await.unwrap();
    let backup = site.at(1).backup(&KeyRange::default(), None, PATIENCE).await.unwrap();
    let new = restored(program, &backup).await;
    assert_eq!([new.has(4, b"a").await, new.has(4, b"z").await], [Some(true); 2]);
    assert_eq!(new.member(5, NEW).await.machine_versions(), Some((2, 2)));

    let (old, all) = (
        Site::running(Program::Managed, 1).await,
        LostRange::confirm_stopped(KeyRange::default(), []),
    );
    let refused = old.at(1).restore(NEW, voters([1]), &all, &backup, PATIENCE).await.unwrap_err();
    assert!(refused.to_string().contains("upgrade it"), "{refused}");
    old.found(NEW, KeyRange::default(), &[1]).await;
}

#[tokio::test(start_paused = true)]
async fn range_without_a_leader_fails_the_backup() {
    let (site, directory) =
        (Site::with_two_shards(Program::Plain, 3).await, tempfile::tempdir().unwrap());
    site.drop_messages(|it| it.group == RIGHT);
    let path = directory.path().join("backup");
    let failed = site.at(1).backup(&KeyRange::default(), Some(&path), LONG).await;
    assert!(matches!(&failed, Err(ShardError::NoOwner(keys)) if keys.start == b"m"), "{failed:?}");
    assert!(ShardBackup::open(&path).unwrap_err().to_string().contains("has not ended"));
    let again = site.at(1).backup(&KeyRange::new(b"", b"m"), Some(&path), LONG).await;
    assert!(again.unwrap_err().to_string().contains("exists already"));
    let part = site.at(1).backup(&KeyRange::new(b"", b"c"), None, LONG).await.unwrap();
    assert_eq!(part.pieces()[0].keys, KeyRange::new(b"", b"c"));
}

#[tokio::test(start_paused = true)]
async fn dropped_shard_has_no_data_and_does_not_fail_a_backup() {
    let mut site = Site::with_two_shards(Program::Managed, 4).await;
    let (shards, keys) = (site.at(1), site.at(1).find(b"z").unwrap().keys);
    site.stop(&[4]).await;
    let moved = shards.move_member(RIGHT, NodeId(3), NodeId(4), LONG).await;
    assert!(matches!(moved, Err(ShardError::TimedOut(_, Some(Activity::Moving(..))))), "{moved:?}");
    let busy = shards.drop_shard(RIGHT, &keys, PATIENCE).await.unwrap_err();
    assert!(busy.to_string().contains("takes part in an operation"), "{busy}");
    shards.abort(RIGHT, PATIENCE).await.unwrap();
    shards.drop_shard(RIGHT, &KeyRange::new(b"m", b"n"), PATIENCE).await.unwrap_err();

    site.stop(&[3]).await;
    shards.drop_shard(RIGHT, &keys, PATIENCE).await.unwrap();
    site.start(&[3]).await;
    let refused = site.execute(3, RIGHT, site.session(1, RIGHT).await, b"y").await;
    assert!(matches!(refused, Err(ShardError::Dropped(RIGHT))), "{refused:?}");
    assert!(shards.locate(b"z", PATIENCE).await.unwrap().is_dropped);
    Site::let_time_pass().await;
    assert!(matches!(shards.merge(LEFT, b"m", PATIENCE).await, Err(ShardError::Unlike(LEFT))));
    let new = restored(
        Program::Managed,
        &shards.backup(&KeyRange::default(), None, PATIENCE).await.unwrap(),
    )
    .await;
    assert_eq!([new.has(4, b"a").await, new.has(4, b"z").await], [Some(true), Some(false)]);
    shards.reopen(RIGHT, PATIENCE).await.unwrap();
    until("it runs", || site.host(3).group(RIGHT).is_some()).await;
    assert_eq!(site.has(3, b"z").await, Some(false));
}

/// A member of release 0.1.3 would stop at the step.
#[tokio::test(start_paused = true)]
async fn only_a_managed_shard_is_dropped() {
    let site = Site::with_two_shards(Program::Plain, 3).await;
    let refused =
        site.at(1).drop_shard(LEFT, &KeyRange::new(b"", b"m"), PATIENCE).await.unwrap_err();
    assert!(refused.to_string().contains("open_managed"), "{refused}");
}
