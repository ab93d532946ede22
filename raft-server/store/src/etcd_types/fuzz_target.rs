//! Any bytes as a transaction, and as a message between the services of two members.

use bytes::Bytes;
use prost::Message;
use raft_server_protocol::commands;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::check::DEPTH_MAX;
use super::check::OPS_MAX;
use super::error::Error;
use super::generated::etcd::request_op::Request;
use super::generated::etcd::{Empty, LeaseRequest, RequestOp, TxnRequest, TxnResponse};
use super::generated::store::auth_change::Change;
use super::generated::store::call::Call;
use super::generated::store::command::Op;
use super::generated::store::output::Outcome;
use super::generated::store::peer_message::Body;
use super::generated::store::reply::Reply;
use super::generated::store::{
    self, Account, AuthChange, Command, Expire, Lease, Leases, Login, Member, Output, PeerMessage,
    Time, Times,
};
use super::nesting::check_nesting;

/// The check permits no transaction that decodes to a deeper one than the limit, and refuses none that is far below.
pub(crate) fn nesting(bytes: &[u8]) {
    let checked = check_nesting(bytes, OPS_MAX);
    let Ok(txn) = TxnRequest::decode(bytes) else { return };
    assert!(checked.is_err() || depth(&txn) <= DEPTH_MAX, "{} levels pass", depth(&txn));
    if depth(&txn) <= DEPTH_MAX && bytes.len() < 1 << 16 {
        assert_eq!(check_nesting(&txn.encode_to_vec(), OPS_MAX), Ok(()));
    }
}

/// The levels that have a comparison or an operation.
fn depth(txn: &TxnRequest) -> usize {
    let of_op = |op: &Request| if let Request::RequestTxn(nested) = op { depth(nested) } else { 0 };
    usize::from(*txn != TxnRequest::default()) + txn.ops().map(of_op).max().unwrap_or(0)
}

pub(crate) fn nestings() -> Vec<Vec<u8>> {
    let around = |inner| {
        let op = RequestOp { request: Some(Request::RequestTxn(inner)) };
        TxnRequest { failure: vec![op], ..TxnRequest::default() }
    };
    let nested = |levels| (0..levels).fold(txn(), |inner, _| around(inner)).encode_to_vec();
    [0, DEPTH_MAX - 2, DEPTH_MAX - 1].map(nested).to_vec()
}

/// A leader looks into a forwarded command, and a follower into its output.
pub(crate) fn peer_message(bytes: &[u8]) {
    let Ok(message) = PeerMessage::decode(Bytes::copy_from_slice(bytes)) else { return };
    assert_eq!(PeerMessage::decode(&message.encode_to_vec()[..]).as_ref(), Ok(&message));
    match message.body {
        Some(Body::Call(store::Call { call: Some(Call::Propose(command)) })) => {
            let _ = Command::from_bytes(&command).and_then(|it| it.op).map(|op| op.space_use());
        }
        Some(Body::Reply(store::Reply { reply: Some(Reply::Output(output)) })) => {
            let _ = Output::from_bytes(&output).map(|output| output.deleted_keys());
        }
        Some(Body::Reply(store::Reply { reply: Some(Reply::Failure(failure)) })) => {
            let _ = Error::from(failure).to_string();
        }
        Some(Body::Call(_) | Body::Reply(_)) | None => {}
    }
}

pub(crate) fn peer_messages() -> Vec<Vec<u8>> {
    let leases = Leases { ids: vec![7, -1] };
    let calls = [Call::Version(Empty {}), Call::Renew(leases.clone()), Call::TimeLeft(leases)];
    let calls = calls.into_iter().chain(commands().into_iter().map(Call::Propose));
    let deleted = json!({ "response_delete_range": { "deleted": i64::MAX } });
    let txn: TxnResponse = message(json!({ "responses": [deleted, deleted, deleted] }));
    let replies = [
        Reply::Version(3),
        Reply::Failure(Error::NO_LEADER.into()),
        Reply::Times(Times { times: vec![Time { seconds: Some(5), is_expired: false }] }),
        Reply::Output(Output { revision: 2, outcome: Some(Outcome::Txn(txn)) }.to_bytes()),
    ];
    let calls = calls.map(|call| Body::Call(store::Call { call: Some(call) }));
    let replies = replies.map(|reply| Body::Reply(store::Reply { reply: Some(reply) }));
    calls
        .chain(replies)
        .map(|body| PeerMessage { id: 9, body: Some(body) }.encode_to_vec())
        .collect()
}

/// The log of a store, from index 1 on, with every kind of command of version 3. Each one succeeds.
pub(crate) fn commands() -> Vec<Bytes> {
    let auth = |change| Op::Auth(AuthChange { change: Some(change) });
    let lease = |id| Op::Grant(Lease { id, ttl: 5, owner: "a".into(), ..Lease::default() });
    let put = |key, lease| Op::Put(message(json!({ "key": key, "value": key, "lease": lease })));
    let alarm = |action| Op::Alarm(message(json!({ "action": action, "alarm": "NOSPACE" })));
    let old =
        commands::Op::Put(commands::Put { key: "c".into(), value: "old".into(), prev_kv: true });
    let perm = json!({ "permType": "READWRITE", "key": "YQ==", "range_end": "eg==" });
    let account = Account { user: "web".into(), generation: 1 };
    let ops = [
        auth(Change::AddUser(message(json!({ "name": "web" })))),
        lease(7),
        lease(8),
        lease(9),
        Op::Begin(Empty {}),
        Op::Publish(Member { node: 1, client_urls: vec!["http://a".into()], ..Member::default() }),
        put("YQ==", 7),
        put("Yg==", 8),
        put("ZQ==", 9),
        Op::Compact(message(json!({ "revision": 2 }))),
        auth(Change::AddUser(message(json!({ "name": "root" })))),
        auth(Change::GrantRole(message(json!({ "user": "root", "role": "root" })))),
        auth(Change::AddRole(message(json!({ "name": "app" })))),
        auth(Change::GrantPermission(message(json!({ "name": "app", "perm": perm })))),
        auth(Change::GrantRole(message(json!({ "user": "web", "role": "app" })))),
        Op::Txn(txn()),
        alarm("ACTIVATE"),
        alarm("DEACTIVATE"),
        auth(Change::SetEnabled(true)),
        Op::Login(Login { account: Some(account.clone()), digest: "d".into(), issued_at: 9 }),
        Op::Checked(commands::Command::without_session(old).encode()),
        put("ZA==", 9),
        Op::DeleteRange(message(json!({ "key": "Yw==", "range_end": "ZA==", "prev_kv": true }))),
        Op::Revoke(LeaseRequest { id: 8 }),
        Op::Expire(Expire { term: 1, granted_at: vec![2], keys_max: Some(1) }),
    ];
    ops.map(|op| Command { account: Some(account.clone()), op: Some(op) }.to_bytes()).to_vec()
}

/// It has two levels.
fn txn() -> TxnRequest {
    let compare = json!({ "key": "YQ==", "range_end": "Yw==", "result": "GREATER", "version": 0 });
    let keep =
        json!({ "request_put": { "key": "YQ==", "ignore_value": true, "ignore_lease": true } });
    let delete = json!({ "request_delete_range": { "key": "ZQ==", "range_end": "AA==" } });
    let put = json!({ "request_put": { "key": "ZQ==", "lease": 9, "prev_kv": true } });
    let range = json!({ "key": "YQ==", "range_end": "AA==", "revision": 3, "sort_target": "MOD" });
    let nested = json!({ "compare": [compare], "success": [{ "request_range": range }] });
    message(
        json!({ "compare": [compare], "success": [keep, delete, put, { "request_txn": nested }] }),
    )
}

fn message<M: DeserializeOwned>(json: Value) -> M {
    serde_json::from_value(json).expect("a valid sample")
}
