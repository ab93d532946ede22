//! Results as JSON.

use raft_core::ports::SnapshotMetadata;
use raft_core::{Incarnation, LogIndex};
use raft_server_protocol::commands::Revision;
use raft_server_protocol::wire::{
    MembershipMember, MembershipReport, StatusReport, TransferReport,
};
use serde_json::{Value, json};

pub(super) fn snapshot(metadata: &SnapshotMetadata) -> Value {
    let SnapshotMetadata { last, membership: (index, membership), size_bytes, checksum } = metadata;
    let voters: Vec<u64> = membership.voters.iter().map(|node| node.get()).collect();
    json!({
        "last_index": last.index.get(),
        "last_term": last.term.get(),
        "membership_index": index.get(),
        "voters": voters,
        "size_bytes": size_bytes,
        "crc32c": format!("{checksum:08x}"),
    })
}

pub(super) fn status(endpoint: &str, report: &StatusReport) -> Value {
    let followers = report.followers.iter().map(|follower| {
        json!({ "node": follower.node.get(), "match_index": follower.match_index.get() })
    });
    let status = json!({
        "endpoint": endpoint,
        "release": report.release,
        "cluster": report.cluster.to_string(),
        "node": report.node.get(),
        "role": report.role.name(),
        "term": report.term.get(),
        "leader": report.leader.map(|leader| leader.get()),
        "first_index": report.first_index.get(),
        "last_index": report.last_log.index.get(),
        "commit_index": report.commit_index.get(),
        "applied_index": report.applied_index.get(),
        "revision": report.revision.map(Revision::get),
        "followers": followers.collect::<Vec<Value>>(),
        "problem": report.problem,
        "space": report.space.map(|space| json!({
            "free_bytes": space.free_bytes,
            "reserve_bytes": space.reserve_bytes,
            "level": space.level.name(),
            "refused": space.refused,
        })),
        "snapshot_transfers": report.transfers.iter().map(transfer).collect::<Vec<Value>>(),
    });
    with_kind(status, report.is_witness())
}

fn with_kind(mut node: Value, is_witness: bool) -> Value {
    if is_witness {
        node["witness"] = true.into();
    }
    node
}

fn transfer(transfer: &TransferReport) -> Value {
    json!({
        "peer": transfer.peer.get(),
        "direction": if transfer.sends { "sending" } else { "receiving" },
        "last_index": transfer.last_index.get(),
        "bytes": transfer.bytes,
        "size_bytes": transfer.size_bytes,
    })
}

pub(super) fn membership(report: &MembershipReport) -> Value {
    let member = |member: &MembershipMember| {
        let value = json!({
            "node": member.node.get(),
            "role": member.role.name(),
            "leader": member.leader,
            "incarnation": member.incarnation.map(Incarnation::get),
            "match_index": member.match_index.map(LogIndex::get),
            "priority": member.priority,
            "peer_address": member.plain_peer_address(),
            "client_address": member.client_address,
        });
        with_kind(value, member.is_witness())
    };
    json!({
        "version": report.version.get(),
        "final": report.is_final,
        "last_index": report.last_index.get(),
        "members": report.members.iter().map(member).collect::<Vec<Value>>(),
    })
}
