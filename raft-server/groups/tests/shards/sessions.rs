//! Sessions and rolling upgrades of shards.

use raft_core::{GroupId, NodeId};
use raft_server_groups::shards::{Activity, KeyRange, ShardError, Upgrades};
use raft_server_node::CommandError;
use raft_server_node::typed::CommandId;

use super::site::{LONG, Program, Site};
use super::world::{LEFT, RIGHT};
use crate::cluster::{PATIENCE, until};

async fn versions(site: &Site, node: u64) -> [u32; 2] {
    let version = async |group| site.member(node, group).await.machine_versions().unwrap().0;
    [version(LEFT).await, version(RIGHT).await]
}

async fn restart(site: &mut Site, program: Program, nodes: &[u64]) {
    site.program = program;
    site.restart(nodes).await;
}

async fn lead(site: &Site, node: u64, group: GroupId) {
    let member = site.member(node, group).await;
    member.transfer_leadership_within(Some(NodeId(node)), PATIENCE).await.unwrap();
}

/// A second execution would find the word, and return false.
#[tokio::test(start_paused = true)]
async fn command_is_executed_once_across_a_split_a_move_a_restart_and_a_merge() {
    let mut site = Site::running(Program::Managed, 4).await;
    site.found(LEFT, KeyRange::default(), &[1, 2, 3]).await;
    let first = site.session(1, LEFT).await;
    assert!(site.execute(1, LEFT, first, b"x").await.unwrap());
    site.split(1, LEFT, b"m", RIGHT).await;
    // The parent answers too, although it has given the key away.
    for group in [LEFT, RIGHT] {
        assert!(site.execute(2, group, first, b"x").await.unwrap());
    }
    let second = CommandId { serial: 2, ..first };
    let outdated = site.execute(2, LEFT, second, b"y").await;
    assert!(matches!(outdated, Err(ShardError::WrongShard(LEFT))), "{outdated:?}");
    let outdated = site.at(2).open_session(LEFT, KeyRange::single(b"y"), "web", LONG).await;
    assert!(matches!(outdated, Err(ShardError::WrongShard(LEFT))), "{outdated:?}");
    assert!(site.execute(2, RIGHT, second, b"y").await.unwrap());
    for group in [LEFT, RIGHT] {
        site.shift(1, group, 3, 4).await;
    }
    restart(&mut site, Program::Managed, &[1, 2, 4]).await;
    assert!(site.execute(4, RIGHT, second, b"y").await.unwrap());
    site.at(1).merge(LEFT, b"m", PATIENCE).await.unwrap();
    assert!(site.execute(4, LEFT, second, b"y").await.unwrap());
    assert!(site.execute(4, LEFT, CommandId { serial: 3, ..first }, b"b").await.unwrap());
}

/// To a merged shard, a session that one side never had looks like one that this side has evicted.
#[tokio::test(start_paused = true)]
async fn merged_session_covers_only_the_keys_of_its_side() {
    let site = Site::with_two_shards(Program::Managed, 3).await;
    // Both logs continue the parent's, so some of these have equal terms and indexes.
    let mut ids = Vec::new();
    for group in [LEFT, RIGHT].repeat(10) {
        lead(&site, 1, group).await;
        ids.push(site.session(1, group).await);
    }
    site.at(1).merge(LEFT, b"m", PATIENCE).await.unwrap();
    for (id, (number, [own, other])) in ids.into_iter().zip((0..).zip([*b"bx", *b"xb"].repeat(10)))
    {
        let ended = site.execute(2, LEFT, id, &[other, number]).await;
        assert!(matches!(ended, Err(ShardError::Command(CommandError::SessionEnded))), "{ended:?}");
        assert!(site.execute(2, LEFT, id, &[own, number]).await.unwrap());
    }
}

#[tokio::test(start_paused = true)]
async fn shards_adopt_sessions_and_a_later_version_host_by_host() {
    let mut site = Site::with_two_shards(Program::Plain, 3).await;
    restart(&mut site, Program::Managed, &[1, 2]).await;
    let early = site.at(1).open_session(LEFT, KeyRange::single(b"a"), "web", LONG).await;
    assert!(matches!(early, Err(ShardError::Command(CommandError::NotManaged))), "{early:?}");
    site.put(1, b"b").await;
    restart(&mut site, Program::Managed, &[3]).await;
    let id = site.session(1, RIGHT).await;
    assert!(site.execute(1, RIGHT, id, b"y").await.unwrap());

    restart(&mut site, Program::Both(Upgrades::Automatic), &[1, 2]).await;
    restart(&mut site, Program::Managed, &[1]).await;
    assert_eq!(versions(&site, 2).await, [1, 1]);
    restart(&mut site, Program::Both(Upgrades::Automatic), &[1, 3]).await;
    assert_eq!(versions(&site, 2).await, [2, 2]);
    assert!(site.execute(3, RIGHT, id, b"y").await.unwrap());
    assert!(!site.execute(3, RIGHT, CommandId { serial: 2, ..id }, b"n").await.unwrap());
    assert_eq!(site.has(3, b"b").await, Some(true));
    for program in [Program::Managed, Program::Plain] {
        site.stop(&[1]).await;
        site.program = program;
        site.try_start(1).await.unwrap_err();
    }
}

#[tokio::test(start_paused = true)]
async fn shards_of_different_versions_do_not_merge_and_none_switches_during_a_merge() {
    let site = Site::with_two_shards(Program::Both(Upgrades::OnCommand), 3).await;
    for group in [LEFT, RIGHT] {
        lead(&site, 1, group).await;
    }
    // Host 3 never reports the frozen source, and still states its versions.
    site.drop_messages(|it| (it.group, it.to) == (RIGHT, NodeId(3)));
    let shards = site.at(1);
    let (merged, ()) = tokio::join!(shards.merge(LEFT, b"m", PATIENCE), async {
        let activity = || shards.find(b"a").unwrap().activity();
        until("it merges", || activity() == Some(Activity::Merging(RIGHT))).await;
        site.member(1, LEFT).await.upgrade(PATIENCE).await.unwrap();
        assert_eq!(activity(), None);
    });
    assert!(matches!(merged, Err(ShardError::Aborted(LEFT))), "{merged:?}");
    site.drop_messages(|_| false);
    Site::let_time_pass().await;
    assert_eq!(versions(&site, 3).await, [2, 1]);
    let unlike = shards.merge(LEFT, b"m", PATIENCE).await;
    assert!(matches!(unlike, Err(ShardError::Unlike(LEFT))), "{unlike:?}");
    shards.upgrade(PATIENCE).await.unwrap();
    shards.merge(LEFT, b"m", PATIENCE).await.unwrap();
    assert_eq!(site.has(3, b"z").await, Some(true));
}

/// An agreement on the later version would end the rollback, although the shard cannot switch.
#[tokio::test(start_paused = true)]
async fn shard_agrees_on_a_version_only_after_its_move() {
    let mut site = Site::running(Program::Managed, 4).await;
    site.found(LEFT, KeyRange::default(), &[1, 2, 3]).await;
    site.stop(&[4]).await;
    site.at(1).move_member(LEFT, NodeId(3), NodeId(4), LONG).await.unwrap_err();
    for program in
        [Program::Both(Upgrades::Automatic), Program::Managed, Program::Both(Upgrades::Automatic)]
    {
        restart(&mut site, program, &[1, 2, 3]).await;
        assert_eq!(site.member(1, LEFT).await.history_now().agreements["state-machine"].version, 1);
    }
    site.at(1).abort(LEFT, PATIENCE).await.unwrap();
    let member = site.member(1, LEFT).await;
    until("it switches", || member.machine_versions() == Some((2, 2))).await;
}

/// Its first attempt may still be on its way to the leader.
#[tokio::test(start_paused = true)]
async fn refusal_after_an_unknown_outcome_is_unknown() {
    let site = Site::with_two_shards(Program::Managed, 3).await;
    let id = site.session(1, RIGHT).await;
    lead(&site, 1, RIGHT).await;
    site.put(3, b"x").await;
    site.drop_messages(|it| it.from == NodeId(3));
    let (outcome, ()) = tokio::join!(site.execute(3, RIGHT, id, b"y"), async {
        site.split(1, RIGHT, b"t", GroupId(9)).await;
        lead(&site, 2, RIGHT).await;
        site.drop_messages(|_| false);
    });
    assert!(outcome.as_ref().is_err_and(ShardError::may_take_effect), "{outcome:?}");
}

/// A program of release 0.1.3 was free to choose that name. Its members would skip every envelope.
#[tokio::test(start_paused = true)]
async fn program_that_states_a_version_of_its_own_neither_begins_nor_prevents_an_upgrade() {
    let mut site = Site::with_two_shards(Program::Plain, 3).await;
    site.adjust = |it| it.supports("state-machine", 1);
    site.restart(&[1, 2, 3]).await;
    restart(&mut site, Program::Managed, &[1]).await;
    lead(&site, 1, LEFT).await;
    Site::let_time_pass().await;
    site.put(1, b"b").await;
    assert_eq!(site.has(2, b"b").await, Some(true));
    restart(&mut site, Program::Both(Upgrades::Automatic), &[1, 2, 3]).await;
    assert_eq!(versions(&site, 2).await, [2, 2]);
}
