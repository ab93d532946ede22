//! The problems in the report of a host, and whether it may be stopped now.
#![allow(clippy::unwrap_used, reason = "tests stop at the first surprise")]

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use raft_core::ports::{BootstrapFingerprint, Inbox};
use raft_core::{GroupId, Message, NodeId};
use raft_server_groups::{GroupHost, HostReport, Start};
use raft_server_node::{ProblemKind, StopAnswer, StopVerdict};
use raft_storage::MemLogStore;
use raft_transport_mem::Hub;

use crate::cluster::{PATIENCE, builder, create, member, three_hosts, until, voters, write};
use crate::machine::{Gate, GatedLog, Text};

async fn until_report(host: &GroupHost, holds: impl Fn(&HostReport) -> bool) -> HostReport {
    let (began, mut polls) =
        (std::time::Instant::now(), tokio::time::interval(Duration::from_millis(10)));
    loop {
        polls.tick().await;
        let report = host.report().await;
        if holds(&report) {
            return report;
        }
        assert!(began.elapsed() < PATIENCE, "{:?}", report.groups);
    }
}

/// Drops the messages of groups, and passes on those between hosts.
struct OnlyNotes(Arc<dyn Inbox>);

impl Inbox for OnlyNotes {
    raft_core::without! { introduction deliver_introduction }

    fn deliver(&self, _: Message) {}

    fn deliver_from_host(&self, from: NodeId, payload: Bytes) {
        self.0.deliver_from_host(from, payload);
    }

    fn peer_unreachable(&self, peer: NodeId) {
        self.0.peer_unreachable(peer);
    }

    fn bootstrap_fingerprint(&self) -> Option<BootstrapFingerprint> {
        self.0.bootstrap_fingerprint()
    }
}

async fn until_yes(host: &GroupHost) {
    let verdict = StopVerdict::until_yes(PATIENCE, || host.may_stop()).await;
    assert!(verdict.is_yes(), "{verdict}");
}

#[tokio::test]
async fn sleeping_groups_need_their_host_while_another_is_cut_off() {
    let hub = Hub::new();
    let hosts = three_hosts(&hub, |it| it.sleep_after(Duration::from_millis(50))).await;
    create(&hosts, 0..4).await;
    for group in 0..4 {
        write(&hosts[0], group, "a").await;
    }
    until("all sleep", || hosts.iter().all(|it| it.status().asleep == 4)).await;
    until_yes(&hosts[0]).await;
    hub.isolate(NodeId(3));
    let verdict = hosts[0].may_stop().await;
    assert!(!verdict.is_yes() && verdict.reason.starts_with("in group "), "{verdict}");
    let misses_3 = |it: &raft_server_groups::MemberReport| {
        it.problems.iter().any(|it| it.node == Some(NodeId(3)))
    };
    until_report(&hosts[0], |report| report.members().all(misses_3)).await;
    until("all sleep again", || hosts[0].status().asleep == 4).await;
    hub.heal_all();
    for host in &hosts {
        until_report(host, |report| report.members().all(|it| it.problems.is_empty())).await;
        until_yes(host).await;
    }
}

#[tokio::test]
async fn sleeping_groups_need_their_host_while_the_disk_of_another_hangs() {
    let (hub, gate) = (Hub::new(), Gate::default());
    let mut hosts = Vec::new();
    for node in 1..=3 {
        let log =
            GatedLog(MemLogStore::new(), if node == 3 { gate.clone() } else { Gate::default() });
        let host = builder(&hub, node).sleep_after(Duration::from_millis(50)).store(log);
        hosts.push(host.start().await.unwrap());
    }
    create(&hosts, 0..4).await;
    until_yes(&hosts[0]).await;
    until("all sleep", || hosts.iter().all(|it| it.status().asleep == 4)).await;
    until_yes(&hosts[0]).await;
    gate.set_closed(true);
    let verdict = hosts[0].may_stop().await;
    gate.set_closed(false);
    assert!(!verdict.is_yes(), "{verdict}");
    until_yes(&hosts[0]).await;
}

#[tokio::test]
async fn one_group_that_needs_a_host_is_enough() {
    let hosts = three_hosts(&Hub::new(), |it| it).await;
    create(&hosts, 0..70).await;
    until_yes(&hosts[0]).await;
    hosts[0].create(GroupId(99), Start::empty(voters([1])), Text::default()).await.unwrap();
    write(&hosts[0], 99, "a").await;
    until_yes(&hosts[1]).await;
    let verdict = StopVerdict::until_yes(Duration::from_millis(500), || hosts[0].may_stop()).await;
    assert!(verdict.answer == StopAnswer::No && verdict.reason.contains("group 99"), "{verdict}");
}

#[tokio::test]
async fn report_does_not_count_a_wiped_member_as_a_full_copy() {
    wipe_a_full_member(false).await;
}

/// The leader then rests on the word of that host, and sends the successor no heartbeat that it would answer.
#[tokio::test]
async fn report_names_a_successor_that_has_missed_the_last_heartbeat() {
    wipe_a_full_member(true).await;
}

async fn wipe_a_full_member(misses_heartbeats: bool) {
    let hub = Hub::new();
    let hosts = three_hosts(&hub, |it| it).await;
    let start = || Start::empty(voters(1..=2).with_witness(NodeId(3)));
    hosts[2].create_witness(GroupId(1), start()).await.unwrap();
    for host in &hosts[..2] {
        host.create(GroupId(1), start(), Text::default()).await.unwrap();
    }
    write(&hosts[0], 1, "a").await;
    let leader = member(&hosts[0], 1);
    leader.transfer_leadership_within(Some(NodeId(1)), PATIENCE).await.unwrap();
    until_report(&hosts[0], |it| it.members().any(|it| it.full_copies == Some(2))).await;
    until("all are pinned", || leader.committed_membership().incarnation(NodeId(2)).is_some())
        .await;
    hosts[1].shutdown().await;
    let (mut empty, joined) = (builder(&hub, 2), hub.clone());
    if misses_heartbeats {
        empty = empty.connect(move |inbox| Ok(joined.join(NodeId(2), Arc::new(OnlyNotes(inbox)))));
    }
    let empty = empty.start().await.unwrap();
    empty.create(GroupId(1), Start::join(), Text::default()).await.unwrap();
    let is_wiped = |it: &raft_server_groups::MemberReport| {
        it.problems.iter().any(|it| it.kind == ProblemKind::VoterLostData)
    };
    let report = until_report(&hosts[0], |it| it.members().any(is_wiped)).await;
    assert_eq!(Vec::from_iter(report.members().map(|it| it.full_copies)), [Some(1)]);
    let kinds = Vec::from_iter(report.members().flat_map(|it| &it.problems).map(|it| it.kind));
    assert_eq!(kinds, [ProblemKind::OneFullCopy, ProblemKind::VoterLostData]);
    assert!(report.explanation.to_string().contains("in group 1, node 2 has lost its data"));
}
