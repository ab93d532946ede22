//! What operators request: captured states, the membership and the settings.

use std::collections::BTreeMap;
use std::time::Duration;

use raft_core::{Incarnation, LogId, LogIndex, Membership, NodeId, Term};
use raft_server_client::{Client, Error, Retry};
use raft_server_fixtures::fake_node::{FakeConnection, FakeNode};
use raft_server_fixtures::setup::{Setup, put, with_node, within};
use raft_server_protocol::settings::{SettingChange, SettingValue};
use raft_server_protocol::wire::{
    MemberChange, MemberRole, RequestBody, ResponseBody, SnapshotRequest, SnapshotResponse,
};

use super::cluster::Cluster;
use super::single::SingleNode;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn captured_state_is_read_in_parts() {
    let node = SingleNode::start().await;
    let client = node.client();
    for key in ["a", "b", "c"] {
        let large =
            raft_server_protocol::commands::Put { value: vec![7; 900_000].into(), ..put(key) };
        within(client.put(large)).await.unwrap();
    }
    let address = node.api.address().to_string();
    let last = within(client.status_of(&address)).await.unwrap().last_log;
    let mut download = within(client.save_snapshot(&address)).await.unwrap();
    assert_eq!((download.last(), download.offset()), (last, 0));
    assert_eq!(download.membership().1.voters, [NodeId(1)].into());
    assert!(download.size_estimate().unwrap() > 1, "{:?}", download.size_estimate());

    // Each of them keeps files of the database.
    let mut second = within(client.save_snapshot(&address)).await.unwrap();
    let third = within(client.save_snapshot(&address)).await;
    assert!(matches!(third, Err(Error::Unavailable { .. })), "{third:?}");

    let mut sizes = Vec::new();
    while let Some(part) = within(download.next()).await.unwrap() {
        sizes.push(part.len() as u64);
        assert_eq!(download.offset(), sizes.iter().sum::<u64>());
    }
    assert!(sizes.len() > 2, "{sizes:?}");
    assert!(sizes.iter().rev().skip(1).all(|&size| size == 1 << 20), "{sizes:?}");
    // The end of the first one makes room.
    let again = async {
        loop {
            if let Ok(begun) = client.save_snapshot(&address).await {
                return begun;
            }
        }
    };
    within(again).await;
    while within(second.next()).await.unwrap().is_some() {}
    assert_eq!(second.offset(), download.offset());
}

/// A captured state keeps the database open.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn store_is_closed_after_a_backup_that_is_not_read_to_its_end() {
    let node = SingleNode::start().await;
    let client = node.client();
    within(client.put(put("a"))).await.unwrap();
    let download = within(client.save_snapshot(&node.api.address().to_string())).await.unwrap();
    node.reopen_store().await;
    drop(download);
}

#[tokio::test]
async fn captured_state_with_a_wrong_checksum_is_an_error() {
    let part = b"part".as_slice();
    for (checksum, is_right) in [(crc32c::crc32c(part), true), (1, false)] {
        let Setup { node, client } = Setup::new(Retry::WhenSafe);
        let responses = async {
            let mut connection = node.accept().await;
            let read = |offset| SnapshotRequest::Read { id: 9, offset };
            for (expected, response) in [
                (SnapshotRequest::Begin, begun(9)),
                (read(0), SnapshotResponse::Part(part.into())),
                (read(4), SnapshotResponse::End { checksum }),
            ] {
                respond(&mut connection, expected, response).await;
            }
            connection
        };
        let (downloaded, _connection) = with_node(download(&client, &node), responses).await;
        if is_right {
            assert_eq!(downloaded.unwrap(), 4);
        } else {
            assert!(matches!(downloaded, Err(Error::Protocol(_))), "{downloaded:?}");
        }
    }
}

/// Reads the state of a node to its end, and returns its size.
async fn download(client: &Client, node: &FakeNode) -> Result<u64, Error> {
    let mut download = client.save_snapshot(&node.address()).await?;
    while download.next().await?.is_some() {}
    Ok(download.offset())
}

fn begun(id: u64) -> SnapshotResponse {
    let last = LogId::new(Term(1), LogIndex(1));
    let membership = (LogIndex(0), Membership::of_voters([NodeId(1)]));
    SnapshotResponse::Begun { id, last, membership, size_estimate: None }
}

/// Responds to the next request, which has to be this one.
async fn respond(
    connection: &mut FakeConnection,
    expected: SnapshotRequest,
    response: SnapshotResponse,
) {
    let request = connection.request().await;
    assert_eq!(request.body, RequestBody::Snapshot(expected));
    connection.respond(request.id, ResponseBody::Snapshot(response)).await;
}

/// A process that is paused loses its connections.
#[tokio::test]
async fn captured_state_is_read_on_after_the_loss_of_the_connection() {
    let Setup { node, client } = Setup::new(Retry::WhenSafe);
    let part = b"part".as_slice();
    let responses = async {
        let mut connection = node.accept().await;
        respond(&mut connection, SnapshotRequest::Begin, begun(9)).await;
        let read = |offset| SnapshotRequest::Read { id: 9, offset };
        respond(&mut connection, read(0), SnapshotResponse::Part(part.into())).await;
        let lost = connection.request().await;
        assert_eq!(lost.body, RequestBody::Snapshot(read(4)));
        connection.close();
        let mut connection = node.accept().await;
        let end = SnapshotResponse::End { checksum: crc32c::crc32c(part) };
        respond(&mut connection, read(4), end).await;
        connection
    };
    let (downloaded, _connection) = with_node(download(&client, &node), responses).await;
    assert_eq!(downloaded.unwrap(), 4);
}

/// Its response may have been lost with a connection.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn last_part_of_a_captured_state_is_sent_again() {
    let node = SingleNode::start().await;
    within(node.client().put(put("a"))).await.unwrap();
    let mut client = node.raw_client().await;
    let begun = client.snapshot(SnapshotRequest::Begin).await;
    let SnapshotResponse::Begun { id, .. } = begun else { panic!("{begun:?}") };
    let read = |offset| SnapshotRequest::Read { id, offset };
    let first = client.snapshot(read(0)).await;
    let SnapshotResponse::Part(part) = &first else { panic!("{first:?}") };

    let mut client = node.raw_client().await;
    assert_eq!(client.snapshot(read(0)).await, first);
    let end = client.snapshot(read(part.len() as u64)).await;
    assert_eq!(end, SnapshotResponse::End { checksum: crc32c::crc32c(part) });
    assert_eq!(client.snapshot(read(part.len() as u64)).await, end);
}

#[tokio::test]
async fn compaction_of_the_log_returns_its_first_index() {
    let Setup { node, client } = Setup::new(Retry::WhenSafe);
    let responses = async {
        let mut connection = node.accept().await;
        let compacted = SnapshotResponse::Compacted { first_index: LogIndex(7) };
        respond(&mut connection, SnapshotRequest::CompactLog, compacted).await;
        connection
    };
    let (first, _connection) = with_node(client.compact_log(&node.address()), responses).await;
    assert_eq!(first.unwrap(), LogIndex(7));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn membership_has_the_addresses_and_the_progress_of_its_members() {
    let cluster = Cluster::led().await;
    let client = cluster.client(1);
    within(client.put(put("a"))).await.unwrap();
    let added = MemberChange::Add {
        node: NodeId(4),
        peer_address: "peer4:2".to_owned(),
        client_address: "client4:3".to_owned(),
        incarnation: Some(Incarnation(7)),
    };
    let version = within(client.change_membership(added, None)).await.unwrap();
    // The followers can commit the change before the leader's own disk has it.
    let durable = async {
        loop {
            let report = client.membership_of(&cluster.address(1)).await.unwrap();
            if report.members.iter().any(|it| it.leader && it.match_index == Some(version)) {
                return report;
            }
        }
    };
    let report = within(durable).await;
    assert_eq!((report.version, report.last_index, report.is_final), (version, version, true));
    let members: BTreeMap<_, _> = report.members.iter().map(|it| (it.node.get(), it)).collect();
    assert_eq!(members.keys().copied().collect::<Vec<_>>(), [1, 2, 3, 4]);
    let (leader, learner) = (members[&1], members[&4]);
    assert_eq!((leader.role, learner.role), (MemberRole::Voter, MemberRole::Learner));
    assert_eq!([leader, members[&2], learner].map(|it| it.leader), [true, false, false]);
    assert_eq!(leader.client_address, Some(cluster.address(1)));
    assert_eq!(learner.incarnation, Some(Incarnation(7)));
    let addresses = (learner.peer_address.as_deref(), learner.client_address.as_deref());
    assert_eq!(addresses, (Some("peer4:2"), Some("client4:3")));
    assert_eq!(
        [MemberRole::Voter, MemberRole::Learner].map(MemberRole::name),
        ["voter", "learner"]
    );

    let at_follower = within(client.membership_of(&cluster.address(2))).await.unwrap();
    assert!(at_follower.members.iter().all(|member| member.match_index.is_none()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn membership_is_final_once_it_is_committed() {
    let cluster = Cluster::led().await;
    let client = cluster.client(1);
    let report = async || client.membership_of(&cluster.address(1)).await.unwrap();
    let before = within(report()).await.version;
    cluster.hub.isolate(NodeId(1));
    let change = MemberChange::SetPriority { node: NodeId(2), priority: 3 };
    let changing = client.clone();
    let changing = tokio::spawn(async move { changing.change_membership(change, None).await });
    let changed = async {
        loop {
            let report = report().await;
            if report.version > before {
                return report;
            }
        }
    };
    let changed = within(changed).await;
    assert!(!changed.is_final, "{changed:?}");

    cluster.hub.heal_all();
    assert_eq!(within(changing).await.unwrap().unwrap(), changed.version);
    assert!(within(report()).await.is_final);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn changed_setting_is_in_force_with_its_version() {
    let cluster = Cluster::led().await;
    let client = cluster.client(1);
    let changed = SettingValue::Duration(Duration::from_millis(30));
    let change = SettingChange { name: "heartbeat_interval".to_owned(), value: Some(changed) };
    let version = within(client.change_settings(vec![change], None)).await.unwrap();
    let report = within(client.settings()).await.unwrap();
    assert_eq!((report.version, report.is_committed), (version, true));
    let setting = report.settings.iter().find(|it| it.name == "heartbeat_interval").unwrap();
    assert_eq!(setting.replicated, Some(changed));
    let raft = cluster.members[0].node.status().await.raft;
    assert_eq!(raft.settings.heartbeat_interval, Duration::from_millis(30));
}
