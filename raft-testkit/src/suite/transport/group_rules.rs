//! The rules for a transport that many Raft groups share. A function panics if its rule is violated.

use bytes::Bytes;
use raft_core::ports::{SnapshotOutcome, Transport};
use raft_core::{GroupId, Incarnation, Message, NodeId};

use super::factory::TransportFactory;
use super::members::connected;
use super::messages::append;
use super::snapshot_rules::{offer, send};

const ONE: NodeId = NodeId(1);
const TWO: NodeId = NodeId(2);

/// Each group has its own incarnations, and equal indexes mean other entries. So a transport may carry nothing over from one
/// message to the next.
pub fn keeps_the_messages_of_many_groups_apart<F: TransportFactory>(mut factory: F) {
    let members = connected(&mut factory, 2);
    let of_group = |index, group: u64| Message {
        group: GroupId(group << 20),
        from_incarnation: Incarnation(1 + group % 3),
        to_incarnation: group.is_multiple_of(2).then_some(Incarnation(1 + group)),
        ..append(F::CLUSTER, ONE, TWO, index, Bytes::from(group.to_string()))
    };
    let sent: Vec<_> =
        (1..=5).flat_map(|index| (0..1_000).map(move |it| of_group(index, it))).collect();
    sent.iter().cloned().for_each(|message| members[0].send(message));
    members[1].inbox.wait_until("all have arrived", |it| it.messages.len() >= sent.len());
    assert!(
        members[1].inbox.record().messages == sent,
        "other messages have arrived than were sent"
    );
}

/// A host begins the next transfer to a peer as soon as one has ended. Snapshots of two groups may have the same last entry,
/// size and checksum.
pub fn sends_the_snapshots_of_many_groups_in_turn<F: TransportFactory>(mut factory: F) {
    let members = connected(&mut factory, 2);
    for group in (0..100).map(GroupId) {
        let mut offer = offer(F::CLUSTER, TWO, 1, 1_000);
        offer.message.group = group;
        assert_eq!(
            send(&members[0], offer.clone()).outcome(),
            SnapshotOutcome::Accepted,
            "group {group}"
        );
        assert_eq!(members[1].inbox.snapshots.state().finished.last(), Some(&offer));
    }
}

/// Hosts watch each other with several host messages a second: none may keep a place or a stream.
pub fn carries_host_messages_without_an_end<F: TransportFactory>(mut factory: F) {
    const BURST: usize = 8;
    let members = connected(&mut factory, 2);
    for round in 1..=100 {
        for _ in 0..BURST {
            let sent = members[0].transport.send_to_host(TWO, Bytes::from_static(b"a beacon"));
            assert_eq!(sent, Ok(()), "in round {round}");
        }
        members[1]
            .inbox
            .wait_until("all have arrived", |it| it.host_messages.len() >= round * BURST);
    }
}
