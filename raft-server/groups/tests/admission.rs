//! Only members get in.

use std::sync::{Arc, Mutex, OnceLock};

use raft_core::ports::{
    Inbox, MembershipVersions, PeerAddress, SnapshotOffer, SnapshotRefusal, SnapshotResponse,
    Transport,
};
use raft_core::{
    AppendEntries, Body, ClusterId, GroupId, Incarnation, InstallSnapshot, LogId, LogIndex,
    LogSlice, MemberInfo, Message, NodeId, Round, Rpc, Term,
};
use raft_server_groups::{GroupHost, HostLimits, Start};
use raft_server_node::Conflict;
use raft_transport_mem::Hub;

use crate::cluster::{CLUSTER, builder, member, three_hosts, until, voters};
use crate::machine::Text;

/// A transport whose inbox the test calls.
#[derive(Default)]
struct Wire {
    inbox: OnceLock<Arc<dyn Inbox>>,
    peers: Mutex<Vec<PeerAddress>>,
}

impl Transport for Wire {
    raft_core::without! { send_to_host certificate_expiry message_bytes_max redial_time }

    fn send(&self, _: Message) {}

    fn set_peers(&self, peers: &[PeerAddress], _: Option<LogIndex>) {
        *self.peers.lock().unwrap() = peers.to_vec();
    }

    fn set_peers_of(&self, peers: &[PeerAddress], versions: MembershipVersions) {
        self.set_peers(peers, versions.stated());
    }
}

/// Host 1 with group 0, whose other member is host 2, and group 1 with host 3. All are pinned to incarnation 5.
async fn host_on_a_wire() -> (GroupHost, Arc<Wire>) {
    let wire = Arc::new(Wire::default());
    let transport = Arc::clone(&wire);
    // A member accepts outsiders after ten election timeouts without a leader.
    let mut settings = GroupHost::settings();
    settings.election_timeout_min *= 100;
    let builder =
        builder(&Hub::new(), 1).settings(settings).peers(Vec::new()).connect(move |inbox| {
            transport.inbox.get_or_init(|| inbox);
            Ok(transport)
        });
    let mut limits = HostLimits::default();
    limits.snapshots_receiving_max = 1;
    let host = builder.limits(limits).start().await.unwrap();
    for (group, peer) in [(0, 2), (1, 3)] {
        let mut founders = voters([1, peer]);
        let peer_address = format!("host {peer}");
        let info =
            MemberInfo { incarnation: Some(Incarnation(5)), peer_address, ..MemberInfo::default() };
        founders.nodes.insert(NodeId(peer), info);
        host.create(GroupId(group), Start::empty(founders), Text::default()).await.unwrap();
    }
    (host, wire)
}

fn message(group: u64, from: u64, body: Body) -> Message {
    Message {
        cluster: CLUSTER,
        group: GroupId(group),
        from: NodeId(from),
        from_incarnation: Incarnation(5),
        to: NodeId(1),
        to_incarnation: None,
        rpc: Rpc::new(Term(9), body).unwrap(),
    }
}

fn heartbeat(group: u64, from: u64) -> Message {
    let slice = LogSlice::new(LogId::ORIGIN, Vec::new().into()).unwrap();
    message(
        group,
        from,
        Body::AppendEntries(AppendEntries { slice, commit: LogIndex::ZERO, round: Round(1) }),
    )
}

#[tokio::test]
async fn transport_admits_the_members_of_groups_for_as_long_as_those_exist() {
    let (host, wire) = host_on_a_wire().await;
    let at = |peer| PeerAddress::new(NodeId(peer), format!("host {peer}"));
    until("both are peers", || *wire.peers.lock().unwrap() == [at(2), at(3)]).await;
    host.destroy(GroupId(0)).await.unwrap();
    until("one is left", || *wire.peers.lock().unwrap() == [at(3)]).await;
}

#[tokio::test]
async fn member_of_one_group_does_not_reach_another() {
    let (host, wire) = host_on_a_wire().await;
    wire.inbox.get().unwrap().deliver_all(vec![heartbeat(0, 3), heartbeat(1, 3)]);
    assert_eq!(member(&host, 0).status().await.raft.term, Term(0));
    assert_eq!(member(&host, 1).status().await.raft.term, Term(9));
}

/// A member that has missed the addition of its leader would hold up the group for ten election timeouts.
#[tokio::test]
async fn listed_host_reaches_a_member_unless_another_host_leads_it() {
    let (host, wire) = host_on_a_wire().await;
    host.set_peers([3, 4].map(|peer| PeerAddress::new(NodeId(peer), "")).into());
    for (from, term, expected) in [(3, 9, 9), (3, 10, 10), (4, 11, 10)] {
        let sent = heartbeat(0, from);
        let rpc = Rpc::new(Term(term), sent.body().clone()).unwrap();
        wire.inbox.get().unwrap().deliver(Message { rpc, ..sent });
        assert_eq!(member(&host, 0).status().await.raft.term, Term(expected));
    }
}

#[tokio::test]
async fn snapshot_is_received_only_after_group_and_sender_are_checked() {
    let (_host, wire) = host_on_a_wire().await;
    let last = LogId::new(Term(9), LogIndex(50));
    let install = InstallSnapshot {
        last,
        membership_index: LogIndex(1),
        membership: voters([1, 2]),
        round: Round(1),
    };
    let right = message(0, 2, Body::InstallSnapshot(install));
    let is_received = |message: Message| {
        let (from, offer) =
            (message.from, SnapshotOffer { message, last, size_bytes: 1, checksum: 0 });
        matches!(
            wire.inbox.get().unwrap().snapshot_offered(from, &offer),
            SnapshotResponse::Receive { .. }
        )
    };
    for wrong in [
        Message { group: GroupId(2), ..right.clone() },
        Message { from: NodeId(3), ..right.clone() },
        Message { from_incarnation: Incarnation(4), ..right.clone() },
        Message { to_incarnation: Some(Incarnation(4)), ..right.clone() },
        Message { to: NodeId(3), ..right.clone() },
        Message { cluster: ClusterId(8), ..right.clone() },
    ] {
        assert!(!is_received(wrong.clone()), "{wrong:?}");
    }
    assert!(is_received(right.clone()));
    assert!(is_received(Message { from_incarnation: Incarnation(6), ..right }));
}

/// Otherwise a late heartbeat would have the embedder create the group again.
#[tokio::test]
async fn messages_to_a_destroyed_member_are_not_reported_and_others_only_once() {
    let (host, wire) = host_on_a_wire().await;
    let reports = Arc::new(Mutex::new(Vec::new()));
    let reported = Arc::clone(&reports);
    host.on_unknown_group(move |it| {
        reported.lock().unwrap().push((it.group.get(), it.was_destroyed))
    });
    let to_incarnation = Some(host.identity_of(GroupId(0)).incarnation);
    host.destroy(GroupId(0)).await.unwrap();
    let inbox = wire.inbox.get().unwrap();
    inbox.deliver_all(vec![
        Message { to_incarnation, ..heartbeat(0, 2) },
        heartbeat(7, 3),
        heartbeat(7, 3),
    ]);
    assert_eq!(*reports.lock().unwrap(), [(7, false)]);
    inbox.deliver(heartbeat(0, 2));
    assert_eq!(*reports.lock().unwrap(), [(7, false), (0, true)]);
}

/// A new leader sends to the member that was removed last, without its incarnation.
#[tokio::test]
async fn draining_host_is_not_told_to_join_a_group_that_it_has_left() {
    let (host, wire) = host_on_a_wire().await;
    let (reported, reports) = std::sync::mpsc::channel();
    host.on_unknown_group(move |it| reported.send(it.group.get()).unwrap());
    host.drain(std::time::Duration::ZERO).await.unwrap();
    host.destroy(GroupId(0)).await.unwrap();
    wire.inbox.get().unwrap().deliver_all(vec![heartbeat(0, 2), heartbeat(7, 3)]);
    assert_eq!(Vec::from_iter(reports.try_iter()), [7]);
}

#[tokio::test]
async fn founders_that_differ_refuse_each_other() {
    let hosts = three_hosts(&Hub::new(), |builder| builder).await;
    let mut with_learner = voters([1, 2]);
    with_learner.learners.insert(NodeId(3));
    for (host, founders) in hosts.iter().zip([voters([1, 2]), with_learner]) {
        host.create(GroupId(0), Start::empty(founders), Text::default()).await.unwrap();
    }
    let conflict = || member(&hosts[0], 0).history_now().others.remove(&NodeId(2));
    until("the founder is refused", || conflict() == Some(Conflict::OtherFounders)).await;
    until("it is explained", || hosts[0].explain().to_string().contains("with other founders"))
        .await;
    assert_eq!(member(&hosts[0], 0).leadership().term, Term(0));
}

#[tokio::test]
async fn offer_beyond_the_limit_is_refused_until_another_reception_ends() {
    let (_host, wire) = host_on_a_wire().await;
    let offer = |group, from| {
        let (last, membership) = (LogId::new(Term(9), LogIndex(50)), voters([1, from]));
        let install =
            InstallSnapshot { last, membership_index: LogIndex(1), membership, round: Round(1) };
        let message = message(group, from, Body::InstallSnapshot(install));
        let offer = SnapshotOffer { message, last, size_bytes: 10, checksum: 0 };
        wire.inbox.get().unwrap().snapshot_offered(NodeId(from), &offer)
    };
    let first = offer(0, 2);
    assert!(matches!(offer(1, 3), SnapshotResponse::Refuse(SnapshotRefusal::Busy)));
    drop(first);
    assert!(matches!(offer(1, 3), SnapshotResponse::Receive { .. }));
}
