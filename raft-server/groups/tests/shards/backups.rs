//! Routes, backups and drops.

use std::fs;
use std::sync::atomic::Ordering;

use raft_core::{GroupId, NodeId};
use raft_server_groups::shards::{
    Activity, KeyRange, LostRange, ShardBackup, ShardError, Upgrades,
};
use tokio::time::{Instant, timeout};

use super::site::{LONG, Program, Site};
use super::world::{LEFT, RESERVE_BYTES, RIGHT, World};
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
    let (mut site, directory) =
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
    let backups = (0..12).map(|it| ([b'a' + 2 * it, b'!'], directory.path().join(it.to_string())));
    let back_up = async {
        for (word, path) in backups.clone() {
            site.put(2, &word).await;
            site.at(4).backup(&KeyRange::default(), Some(&path), PATIENCE).await.unwrap();
        }
    };
    tokio::select! {
        biased;
        () = reshape => {}
        () = back_up => {}
    }
    site.stop(&[1, 2, 3, 4]).await;
    for (word, path) in backups {
        let mut new = restored(Program::Managed, &ShardBackup::open(&path).unwrap()).await;
        for word in [&b"a"[..], b"m", b"z", &word, &large] {
            assert_eq!(new.has(5, word).await, Some(true), "{path:?}");
        }
        assert!(new.execute(4, NEW, id, b"x").await.unwrap());
        new.stop(&[1, 2, 3, 4, 5]).await;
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
    let (shards, keys) = (site.at(1), KeyRange::new(b"", b"c"));
    assert_eq!(shards.backup(&keys, Some(&path), LONG).await.unwrap().pieces()[0].keys, keys);
    for (path, reason) in [(&*path, "exists already"), ("".as_ref(), "is empty")] {
        let refused = shards.backup(&keys, Some(path), LONG).await.unwrap_err();
        assert!(refused.to_string().contains(reason), "{refused}");
    }
}

#[tokio::test(start_paused = true)]
async fn damaged_backup_is_found_before_it_is_needed() {
    let (site, directory) =
        (Site::with_two_shards(Program::Plain, 3).await, tempfile::tempdir().unwrap());
    let path = directory.path().join("backup");
    site.put(1, &vec![b'y'; 200 << 10]).await;
    let backup = site.at(1).backup(&KeyRange::default(), Some(&path), LONG).await.unwrap();
    backup.verify().unwrap();
    let (file, other) = (path.join("shard-1"), fs::read(path.join("shard-0")).unwrap());
    let mut flipped = fs::read(&file).unwrap();
    flipped[150 << 10] ^= 1;
    for contents in [flipped, other, Vec::new()] {
        fs::write(&file, contents).unwrap();
        backup.verify().unwrap_err();
    }
    fs::remove_file(path.join("pieces")).unwrap();
    assert!(ShardBackup::open(&path).unwrap_err().to_string().contains("has not ended"));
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
    let backup = shards.backup(&KeyRange::default(), None, PATIENCE).await.unwrap();
    let new = Site::running(Program::Managed, 1).await;
    let restore = async |keys| {
        new.at(1)
            .restore(NEW, voters([1]), &LostRange::confirm_stopped(keys, []), &backup, PATIENCE)
            .await
    };
    let mixed = restore(KeyRange::default()).await.unwrap_err();
    assert!(mixed.to_string().contains("separate shards"), "{mixed}");
    restore(keys).await.unwrap();
    assert!(new.at(1).locate(b"z", PATIENCE).await.unwrap().is_dropped);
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

#[tokio::test(start_paused = true)]
async fn any_number_of_pieces_is_joined() {
    let site = Site::with_two_shards(Program::Plain, 3).await;
    let words = [b"x", b"w", b"v", b"u", b"t"];
    for (word, child) in words.into_iter().zip(10..) {
        site.split(1, RIGHT, word, GroupId(child)).await;
    }
    let backup = site.at(1).backup(&KeyRange::default(), None, PATIENCE).await.unwrap();
    let new = restored(Program::Plain, &backup).await;
    for word in words.into_iter().chain([b"a", b"m", b"z"]) {
        assert_eq!(new.has(4, word).await, Some(true));
    }
}

#[tokio::test]
async fn backup_stops_no_member_whose_checkpoint_does_not_fit() {
    let (world, word) = (World::new().await, vec![b'b'; 100 << 10]);
    world.put(1, LEFT, &word).await.unwrap();
    for node in 1..=3 {
        world.expect(node, LEFT, &word).await;
        world.run_short(node, RESERVE_BYTES / 4).await;
    }
    world.at(4).backup(&KeyRange::default(), None, LONG).await.unwrap();
    for node in 1..=3 {
        world.expect(node, LEFT, &word).await;
    }
}

#[tokio::test(start_paused = true)]
async fn host_that_sends_no_data_fails_the_backup_in_time() {
    let site = Site::with_two_shards(Program::Plain, 4).await;
    site.put(1, &vec![b'y'; 100 << 10]).await;
    site.note_bytes_max.store(50 << 10, Ordering::Relaxed);
    let failed = timeout(4 * LONG, site.at(4).backup(&KeyRange::default(), None, LONG)).await;
    assert!(matches!(failed, Ok(Err(ShardError::Host(..)))), "{failed:?}");
}
