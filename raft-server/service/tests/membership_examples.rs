//! Examples of changes and reports of the membership and its settings in the client protocol.

use std::time::Duration;

use raft_core::{Incarnation, LogIndex, NodeId};
use raft_server_protocol::settings::{SettingChange, SettingValue};
use raft_server_protocol::wire::{
    MemberChange, MemberRole, MembershipMember, MembershipReport, RequestBody, SettingReport,
    SettingsReport,
};

/// Every kind of change of the membership.
pub(crate) fn changes() -> [(MemberChange, Option<u64>); 7] {
    let node = NodeId(4);
    let (peer_address, client_address) = ("host:7001".to_owned(), "host:7002".to_owned());
    let add = MemberChange::Add {
        node,
        peer_address: peer_address.clone(),
        client_address: client_address.clone(),
        incarnation: None,
    };
    [
        (add, Some(7)),
        (MemberChange::Promote { node }, None),
        (MemberChange::Demote { node }, None),
        (MemberChange::Remove { node }, None),
        (MemberChange::Replace { node, incarnation: Incarnation(5) }, None),
        (MemberChange::Update { node, peer_address, client_address }, None),
        (MemberChange::SetPriority { node, priority: 200 }, None),
    ]
}

/// A membership of one member.
pub(crate) fn membership() -> MembershipReport {
    let member = MembershipMember {
        node: NodeId(1),
        role: MemberRole::Voter,
        leader: true,
        incarnation: Some(Incarnation(5)),
        peer_address: Some("host:7001".to_owned()),
        client_address: None,
        match_index: Some(LogIndex(9)),
        priority: 100,
    };
    let (version, last_index) = (LogIndex(7), LogIndex(9));
    MembershipReport { version, is_final: true, last_index, members: vec![member] }
}

/// Requests about the settings of the cluster, with every kind of value.
pub(crate) fn settings_requests() -> [RequestBody; 2] {
    let change = |name: &str, value| SettingChange { name: name.to_owned(), value };
    let timeout = SettingValue::Duration(Duration::from_millis(500));
    let changes = vec![
        change("election_timeout", Some(timeout)),
        change("limit_command_bytes", Some(SettingValue::Bytes(300))),
        change("limit_append_entries", Some(SettingValue::Number(300))),
        change("pre_vote", Some(SettingValue::Boolean(true))),
        change("check_quorum", None),
    ];
    [RequestBody::Settings, RequestBody::ChangeSettings { changes, if_version: Some(LogIndex(7)) }]
}

/// The settings of a node that has one of the cluster.
pub(crate) fn settings() -> SettingsReport {
    let value = SettingValue::Boolean(true);
    let setting = SettingReport { name: "pre_vote".to_owned(), value, replicated: Some(value) };
    let (node, version) = (NodeId(1), LogIndex(7));
    SettingsReport { node, version, is_committed: true, settings: vec![setting] }
}
