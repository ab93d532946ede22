//! The generated types are exhaustive. A field or a variant more would break programs, as it breaks this file.

use raft_server::kv::messages::etcd::StatusResponse;
use raft_server::kv::messages::store::command::Op;
use raft_server::kv::messages::store::{Command, Member, Status, call};

#[test]
fn generated_types_have_the_fields_of_release_0_1_1() {
    let StatusResponse {
        header: _,
        version: _,
        db_size: _,
        leader: _,
        raft_index: _,
        raft_term: _,
        raft_applied_index: _,
        errors: _,
        db_size_in_use: _,
        is_learner: _,
    } = StatusResponse::default();
    let Status { indexed_after: _, is_auth_enabled: _, auth_revision: _ } = Status::default();
    let (call::Call::Version(_)
    | call::Call::Renew(_)
    | call::Call::TimeLeft(_)
    | call::Call::Propose(_)
    | call::Call::EntryTimes(_)) = call::Call::Propose("".into());
    let member = Member { node: 1, name: "a".into(), client_urls: vec![], awaits_promotion: true };
    let command = Command { account: None, op: Some(Op::Publish(member)) };
    assert_eq!(command.to_bytes(), b"\x03\x52\x07\x08\x01\x12\x01a\x20\x01"[..]);
    assert_eq!(Command::from_bytes(&command.to_bytes()), Some(command));
}
