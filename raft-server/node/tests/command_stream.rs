//! The committed commands as a stream.

use raft_core::LogIndex;
use raft_server_node::{CommandStream, StreamError};

use super::cluster::{Cluster, Member, Setup, builder, within};

async fn next(stream: &mut CommandStream) -> Result<(u64, String), StreamError> {
    let (id, command) = within(stream.next()).await?;
    Ok((id.index.get(), String::from_utf8_lossy(&command).into()))
}

/// Proposes commands and compacts the log. Returns its first entry.
async fn write_and_compact(member: &Member, commands: &[&str]) -> u64 {
    for command in commands {
        member.propose(command).await.expect("it is applied");
    }
    within(member.handle.compact()).await.expect("it is compacted").get()
}

#[tokio::test]
async fn every_member_returns_the_commands_in_order_across_leaders() {
    let cluster = Cluster::with_leader(Setup::default()).await;
    cluster.leader().propose("one").await.unwrap();
    let mut streams: Vec<_> =
        (0..).zip(&cluster.members).map(|(from, it)| it.handle.commands(LogIndex(from))).collect();
    let second = &cluster.members[1];
    within(cluster.leader().handle.transfer_leadership(Some(second.id))).await.unwrap();
    second.propose("two").await.unwrap();
    for stream in &mut streams {
        assert_eq!(next(stream).await, Ok((2, "one".into())));
        assert_eq!(next(stream).await, Ok((4, "two".into())));
    }
    let (last, ()) = tokio::join!(next(&mut streams[1]), second.handle.shutdown());
    assert_eq!(last, Err(StreamError::Stopped));
}

#[tokio::test]
async fn stream_keeps_the_log_until_it_is_dropped_or_exceeds_its_budget() {
    let cluster = Cluster::with_leader(Setup::single_member().nothing_kept()).await;
    let member = cluster.leader();
    let mut stream = member.handle.commands(LogIndex(2));
    assert_eq!(write_and_compact(member, &["one", "two"]).await, 2);
    let explanation = member.handle.explain().await.to_string();
    assert!(explanation.contains("a stream of commands needs those after 1"), "{explanation}");
    assert_eq!(next(&mut stream).await, Ok((2, "one".into())));
    drop(stream);
    assert_eq!(write_and_compact(member, &["three"]).await, 5);

    let mut slow = member.handle.commands(LogIndex(5)).kept_bytes_max(1_000);
    assert_eq!(write_and_compact(member, &["small"]).await, 5);
    assert_eq!(write_and_compact(member, &[&"large".repeat(200)]).await, 7);
    let lost = StreamError::Compacted { next: LogIndex(5), first: LogIndex(7) };
    assert_eq!(next(&mut slow).await, Err(lost));
    assert_eq!(write_and_compact(member, &["last"]).await, 8, "a stream with a gap keeps nothing");
}

#[tokio::test]
async fn node_keeps_the_log_after_a_restart_until_its_consumer_is_back() {
    let cluster = Cluster::with_leader(Setup::single_member().nothing_kept()).await;
    let Member { id, handle, disk, .. } = cluster.leader();
    let stream = handle.commands(LogIndex(2));
    write_and_compact(cluster.leader(), &["one"]).await;
    handle.shutdown().await;
    drop(stream);

    let machine = Default::default();
    let restart = builder(&cluster.setup, &cluster.hub, 1, &machine, disk);
    let handle = restart.keep_commands(LogIndex(2), u64::MAX).start().await.unwrap();
    let member = Member { id: *id, handle, machine, disk: disk.clone() };
    member.handle.campaign().await;
    within(member.handle.leading()).await.unwrap();
    assert_eq!(write_and_compact(&member, &["two"]).await, 2);
    let mut stream = member.handle.commands(LogIndex(2));
    assert_eq!(next(&mut stream).await, Ok((2, "one".into())));
    assert_eq!(next(&mut stream).await, Ok((4, "two".into())));
    member.propose("three").await.unwrap();
    assert_eq!(next(&mut stream).await, Ok((5, "three".into())));
    drop(stream);
    assert_eq!(write_and_compact(&member, &[]).await, 6);
}
