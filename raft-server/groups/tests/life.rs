//! Groups are created, recovered and destroyed.

use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::try_join_all;
use raft_core::{GroupId, Identity, Incarnation, LogId, MemberInfo, MembershipChange, NodeId};
use raft_server_groups::{
    Finding, GroupError, GroupHost, HostEvent, HostLimits, HostStartError, Start,
};
use raft_server_node::{ChangeMembershipError, Moment, NodeHandle, StopReason};
use raft_storage::shared_log::{HOST_GROUP, SharedLog};
use raft_storage::{
    FileLogOptions, FileLogStore, FileSnapshotStores, MemLogStore, MemSnapshotStores,
    SnapshotStores, new_identity,
};
use raft_transport_mem::Hub;
use tokio::sync::mpsc;

use crate::cluster::{
    CLUSTER, PATIENCE, builder, create, member, read, three_hosts, until, voters, write,
};
use crate::machine::{Gate, GatedLog, Text};

async fn on_disk(directory: &Path) -> GroupHost {
    let options = FileLogOptions::default();
    let (store, identity) =
        FileLogStore::open_host(directory.join("log"), CLUSTER, NodeId(1), options).unwrap();
    let snapshots = FileSnapshotStores::open(directory.join("snapshots"), identity).unwrap();
    // A shutdown must outlast the syncs of a slow disk.
    let mut limits = HostLimits::default();
    limits.shutdown_time_max = PATIENCE;
    let builder = GroupHost::builder(identity).limits(limits).store(store).snapshots(snapshots);
    builder.connect(move |inbox| Ok(Hub::new().join(identity, inbox))).start().await.unwrap()
}

fn with_text(founders: u64, text: &'static str) -> Start {
    Start::from_state(voters(1..=founders), move |_| Ok(Box::new(Bytes::from(text))))
}

/// The handles of the first host still exist: they must not keep its directories locked.
#[tokio::test]
async fn each_group_is_recovered_with_its_own_state() {
    let directory = tempfile::tempdir().unwrap();
    let first = on_disk(directory.path()).await;
    create(std::slice::from_ref(&first), 0..2).await;
    let kept = first.create(GroupId(2), with_text(1, "first "), Text::default()).await.unwrap();
    for (group, text) in [(0, "a"), (1, "b"), (2, "c")] {
        write(&first, group, text).await;
    }
    first.shutdown().await;
    assert!(matches!(kept.stopped().await, StopReason::Shutdown));

    let host = on_disk(directory.path()).await;
    assert_eq!(host.explain().findings, [Finding::NotRecovered(3)]);
    let again = host.create(GroupId(0), Start::empty(voters([1])), Text::default()).await;
    assert!(matches!(again, Err(GroupError::Exists(_))));
    let recovery = host
        .recover(
            |it| if it.group == GroupId(1) { Err("no disk".into()) } else { Ok(Text::default()) },
        )
        .await;
    assert_eq!(recovery.started, [GroupId(0), GroupId(2)]);
    let explained = host.explain().to_string();
    assert!(
        explained.contains("group 1 does not run: the state machine could not be opened: no disk"),
        "{explained}"
    );
    assert_eq!(host.recover(|_| Ok(Text::default())).await.started, [GroupId(1)]);
    for (group, text) in [(0, "a"), (1, "b"), (2, "first c")] {
        assert_eq!(read(&host, group).await, text);
    }
}

/// A crash during a creation or a destruction leaves them behind.
#[tokio::test]
async fn start_removes_the_snapshots_of_a_member_without_a_log_and_no_others() {
    let directory = tempfile::tempdir().unwrap();
    let snapshots = directory.path().join("snapshots");
    let names = || std::fs::read_dir(&snapshots).unwrap().count();
    let host = on_disk(directory.path()).await;
    host.create(GroupId(1), with_text(1, "kept"), Text::default()).await.unwrap();
    let (identity, before) = (host.identity_of(HOST_GROUP), names());
    host.shutdown().await;
    {
        let stores = FileSnapshotStores::open(&snapshots, identity).unwrap();
        let store = stores.of_group(GroupId(2), identity.incarnation).unwrap();
        store.create(LogId::FIRST_STATE, Default::default()).unwrap().finish().unwrap();
    }
    assert_eq!(names(), before + 1);

    let host = on_disk(directory.path()).await;
    assert_eq!(names(), before);
    assert_eq!(host.recover(|_| Ok(Text::default())).await.started, [GroupId(1)]);
    assert_eq!(read(&host, 1).await, "kept");
}

#[tokio::test]
async fn destroyed_group_leaves_nothing_and_returns_only_as_a_later_member() {
    let (directory, group) = (tempfile::tempdir().unwrap(), GroupId(5));
    let names = || std::fs::read_dir(directory.path().join("snapshots")).unwrap().count();
    let host = on_disk(directory.path()).await;
    let before = names();
    let old = host.create(group, with_text(1, "old"), Text::default()).await.unwrap();
    assert_eq!(names(), before + 1);
    host.destroy(group).await.unwrap();
    assert_eq!((names(), host.groups(), host.status().running), (before, vec![], 0));
    assert!(old.propose("late".into()).await.is_err());
    assert!(matches!(host.destroy(group).await, Err(GroupError::Unknown(_))));
    host.shutdown().await;

    let host = on_disk(directory.path()).await;
    assert!(host.is_destroyed(group));
    let again = host.create(group, Start::empty(voters([1])), Text::default()).await;
    assert!(matches!(again, Err(GroupError::Destroyed(_))));
    let new = host.create(group, Start::join(), Text::default()).await.unwrap();
    assert!(new.identity().incarnation > old.identity().incarnation);
    assert_eq!(new.status().await.raft.last_log.index.get(), 0);
}

/// All snapshots go to one host, over a transport that sends one at a time.
#[tokio::test(flavor = "multi_thread")]
async fn new_host_learns_of_its_groups_and_gets_the_state_of_each() {
    const TEXTS: [&str; 6] = ["a", "b", "c", "d", "e", "f"];
    let hub = Hub::new();
    let hosts = three_hosts(&hub, |builder| builder).await;
    let new = builder(&hub, 4).start().await.unwrap();
    let (reports, mut reported) = mpsc::unbounded_channel();
    new.on_unknown_group(move |unknown| reports.send(unknown).unwrap_or(()));
    for (group, text) in (0..).zip(TEXTS) {
        for host in &hosts {
            host.create(GroupId(group), with_text(3, text), Text::default()).await.unwrap();
        }
        let change = MembershipChange::AddLearner { node: NodeId(4), info: MemberInfo::default() };
        member(&hosts[0], group).change_membership_within(change, None, PATIENCE).await.unwrap();
    }
    let lacks_all = || new.explain().findings.contains(&Finding::UnknownGroups(TEXTS.len()));
    until("it is explained", lacks_all).await;
    while new.groups().len() < TEXTS.len() {
        let unknown = tokio::time::timeout(PATIENCE, reported.recv()).await.unwrap().unwrap();
        assert!(unknown.is_from_leader && !unknown.was_destroyed);
        let created = new.create(unknown.group, Start::join(), Text::default()).await;
        assert!(matches!(created, Ok(_) | Err(GroupError::Exists(_))));
    }
    for (group, text) in (0..).zip(TEXTS) {
        assert_eq!(read(&new, group).await, text);
    }
}

#[tokio::test]
async fn group_whose_state_machine_fails_stops_alone_and_keeps_its_recording() {
    let host = builder(&Hub::new(), 1).recording(1 << 20).start().await.unwrap();
    let (gate, mut events) = (Gate::default(), host.events());
    create(std::slice::from_ref(&host), 0..1).await;
    let failing =
        host.create(GroupId(1), Start::empty(voters([1])), Text::behind(&gate)).await.unwrap();
    gate.fail();
    failing.propose_within("x".into(), PATIENCE).await.unwrap_err();
    while !matches!(
        events.next().await.unwrap(),
        HostEvent::GroupStopped(GroupId(1), StopReason::Halted(_))
    ) {}
    assert_eq!(write(&host, 0, "a").await, "a");
    let file = failing.recording(Moment::Now).await.unwrap();
    let parts = raft_core::recording::read(file.into()).unwrap().parts;
    assert_eq!(parts.iter().map(|part| part.identity.group).collect::<Vec<_>>(), [GroupId(1)]);

    assert_eq!(host.recover(|_| Ok(Text::default())).await.failed.len(), 1, "its log is marked");
    assert!(host.mark_fixed(GroupId(1)).await.unwrap().is_some());
    assert_eq!(host.recover(|_| Ok(Text::default())).await.started, [GroupId(1)]);
    assert_eq!(read(&host, 1).await, "x");
}

#[tokio::test]
async fn failure_of_the_log_stops_every_group() {
    let gate = Gate::default();
    let host = builder(&Hub::new(), 1)
        .store(GatedLog(MemLogStore::new(), gate.clone()))
        .start()
        .await
        .unwrap();
    create(std::slice::from_ref(&host), 0..2).await;
    write(&host, 1, "a").await;
    let (writer, idle) = (member(&host, 0), member(&host, 1));
    gate.fail();
    writer.propose_within("x".into(), PATIENCE).await.unwrap_err();
    assert!(matches!(idle.stopped().await, StopReason::Storage(_)));
    assert!(matches!(host.stopped().await, StopReason::Storage(_)));
    assert!(host.explain().to_string().contains("the gate fails"));
    let late = host.create(GroupId(2), Start::join(), Text::default()).await;
    assert!(matches!(late, Err(GroupError::HostStopped)));
}

#[tokio::test]
async fn group_is_not_recovered_beside_a_state_machine_that_was_left_behind() {
    let mut limits = HostLimits::default();
    limits.shutdown_time_max = Duration::from_millis(10);
    let (host, gate) =
        (builder(&Hub::new(), 1).limits(limits).start().await.unwrap(), Gate::default());
    let node =
        host.create(GroupId(0), Start::empty(voters([1])), Text::behind(&gate)).await.unwrap();
    gate.set_closed(true);
    let proposed = node.propose_within("a".into(), PATIENCE);
    let stopped = async {
        until("the state machine hangs", || gate.waiting() == 1).await;
        node.shutdown().await;
    };
    tokio::join!(proposed, stopped).0.unwrap_err();
    let failed = host.recover(|_| Ok(Text::default())).await.failed;
    assert!(matches!(failed[..], [(_, GroupError::StillInCall(_))]), "{failed:?}");
    gate.set_closed(false);
    assert_eq!(host.recover(|_| Ok(Text::default())).await.started, [GroupId(0)]);
}

#[tokio::test]
async fn dropping_the_last_handle_stops_the_groups() {
    let host = builder(&Hub::new(), 1).start().await.unwrap();
    let node = host.create(GroupId(0), Start::join(), Text::default()).await.unwrap();
    drop(host);
    assert!(matches!(
        tokio::time::timeout(PATIENCE, node.stopped()).await,
        Ok(StopReason::Shutdown)
    ));
}

/// The members of its next empty log would have the same incarnations, and vote for these.
#[tokio::test]
async fn host_with_a_constant_incarnation_starts_only_if_its_log_has_a_group() {
    let identity = Identity { incarnation: Incarnation(7), ..new_identity(CLUSTER, NodeId(1)) };
    let log = MemLogStore::new();
    let start = || {
        let builder = GroupHost::builder(identity).store(log.restarted());
        let builder = builder.snapshots(MemSnapshotStores::new());
        builder.connect(move |inbox| Ok(Hub::new().join(identity, inbox))).start()
    };
    let refused = start().await.map(drop);
    assert!(
        matches!(refused, Err(HostStartError::ConstantIncarnation(Incarnation(7)))),
        "{refused:?}"
    );

    let mut shared = SharedLog::open(Box::new(log.restarted()), HostLimits::default().log).unwrap();
    shared.create(GroupId(1), identity.incarnation).unwrap();
    shared.sync().unwrap();
    start().await.unwrap().shutdown().await;
}

#[tokio::test]
async fn wrong_arguments_are_refused_and_leave_nothing() {
    let (hub, mut limits, mut settings) =
        (Hub::new(), HostLimits::default(), GroupHost::settings());
    (limits.apply_threads, settings.pre_vote) = (0, false);
    let zero = builder(&hub, 1).limits(limits).start().await;
    assert!(matches!(zero, Err(HostStartError::ZeroLimit("apply_threads"))));
    let deposing = builder(&hub, 1).settings(settings).sleep_after(Duration::ZERO).start().await;
    assert!(matches!(deposing, Err(HostStartError::SleepWithoutPreVote)));
    let host = builder(&hub, 1).start().await.unwrap();
    let reserved = host.create(HOST_GROUP, Start::join(), Text::default()).await;
    assert!(matches!(reserved, Err(GroupError::Reserved(_))));
    let of_others = host.create(GroupId(0), Start::empty(voters([2, 3])), Text::default()).await;
    assert!(matches!(of_others, Err(GroupError::NotAFounder(GroupId(0)))));
    let mut learner = voters([]);
    learner.learners.insert(NodeId(1));
    let without_voters = host.create(GroupId(0), Start::empty(learner), Text::default()).await;
    assert!(matches!(without_voters, Err(GroupError::Start(_))));
    assert_eq!(host.groups(), []);
}

/// Each group that is dropped passes its place among the elections to the next one.
#[test]
fn runtime_that_is_dropped_stops_thousands_of_groups_that_wait_to_campaign() {
    const GROUPS: u64 = 3_000;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
    let (host, members) = runtime.block_on(async {
        let mut limits = HostLimits::default();
        limits.elections_max = 1;
        let host = builder(&Hub::new(), 1).limits(limits).start().await.unwrap();
        let create = |it| host.create(GroupId(it), Start::empty(voters(1..=3)), Text::default());
        let members = try_join_all((0..GROUPS).map(create)).await.unwrap();
        until("all wait", || host.status().elections_queued as u64 >= GROUPS - 1).await;
        (host, members)
    });
    drop(runtime);
    let has_stopped =
        |it: &NodeHandle| matches!(it.stopped().now_or_never(), Some(StopReason::RuntimeEnded));
    assert!(members.iter().all(has_stopped));
    assert!(matches!(host.stopped().now_or_never(), Some(StopReason::RuntimeEnded)));
}

#[tokio::test(flavor = "multi_thread")]
async fn group_that_sleeps_keeps_the_voter_that_its_quorum_needs() {
    let hosts = three_hosts(&Hub::new(), |builder| builder.sleep_after(Duration::ZERO)).await;
    create(&hosts, 0..1).await;
    write(&hosts[0], 0, "a").await;
    hosts[2].shutdown().await;
    read(&hosts[0], 0).await;
    until("it sleeps", || hosts[0].status().asleep == 1).await;
    let refused = member(&hosts[0], 0).remove_member(NodeId(2), PATIENCE).await;
    assert!(matches!(refused, Err(ChangeMembershipError::QuorumAtRisk(_))), "{refused:?}");
    member(&hosts[0], 0).remove_member(NodeId(3), PATIENCE).await.unwrap();
    write(&hosts[1], 0, "c").await;
}
