//! Valid requests and responses, for tests.

use bytes::Bytes;
use raft_core::{ClusterId, LogId, LogIndex, NodeId, Term};

use super::{
    Consistency, FollowerReport, LeaderHint, MemberReport, Refusal, Request, RequestBody, Response,
    ResponseBody, Role, StatusReport,
};
use crate::commands::{
    Command, Compare, DeleteRange, Expected, KeyRange, KeyValue, Op, Outcome, Output, Put,
    QueryResult, QueryResultBody, RangeRequest, RangeResult, Relation, Revision, SessionId,
    SessionSerial, Txn, TxnOp,
};
use crate::space::{NoSpace, SpaceLevel, SpaceReport};

pub(crate) fn requests() -> Vec<Request> {
    let key = || Bytes::from_static(b"key");
    let put = || Put { key: key(), value: Bytes::from_static(b"\x00\xff"), prev_kv: true };
    let delete = || DeleteRange { range: KeyRange::Prefix(key()), prev_kv: false };
    let range = RangeRequest::new(KeyRange::Span { start: key(), end: key() });
    let txn = Txn {
        compare: vec![Compare {
            key: key(),
            relation: Relation::Less,
            expected: Expected::Value(key()),
        }],
        then: vec![TxnOp::Put(put()), TxnOp::Range(range.clone())],
        otherwise: vec![TxnOp::DeleteRange(delete())],
    };
    let session = Some(SessionSerial { session: SessionId(7), serial: 8 });
    let commands = [Op::Put(put()), Op::DeleteRange(delete()), Op::Txn(txn), Op::OpenSession]
        .map(|op| RequestBody::Command(Command { session, op }));
    let consistency = Consistency::Serializable;
    let others = [
        RequestBody::Range { request: range, consistency },
        RequestBody::Status,
        RequestBody::Members,
        RequestBody::Ping,
    ];
    let bodies = commands.into_iter().chain(others);
    bodies.zip(u64::MAX - 20..).map(|(body, id)| Request { id, body }).collect()
}

pub(crate) fn responses() -> Vec<Response> {
    let kv = KeyValue {
        key: Bytes::from_static(b"k"),
        value: Bytes::new(),
        create_revision: Revision(1),
        mod_revision: Revision(u64::MAX),
        version: 3,
    };
    let hint = || LeaderHint { node: NodeId(2), address: Some("host:1".to_owned()) };
    let outcome = Outcome::Put { prev_kv: Some(kv.clone()) };
    let found = RangeResult { kvs: vec![kv; 3], more: true, count: None };
    let report = StatusReport {
        release: "1".to_owned(),
        cluster: ClusterId(u128::MAX),
        node: NodeId(1),
        role: Role::Candidate,
        term: Term(2),
        leader: None,
        first_index: LogIndex(1),
        last_log: LogId::new(Term(2), LogIndex(9)),
        commit_index: LogIndex(8),
        applied_index: LogIndex(7),
        revision: Some(Revision(6)),
        followers: vec![FollowerReport { node: NodeId(3), match_index: LogIndex(5) }],
        problem: Some("a\nb".to_owned()),
        space: Some(SpaceReport {
            free_bytes: u64::MAX,
            reserve_bytes: 1,
            level: SpaceLevel::Low,
            refused: 2,
        }),
        transfers: Vec::new(),
    };
    let member = MemberReport {
        node: NodeId(1),
        voter: true,
        leader: false,
        peer_address: None,
        client_address: Some(String::new()),
    };
    [
        ResponseBody::Output(Output { revision: Revision(4), outcome }),
        ResponseBody::Range {
            result: QueryResult { revision: Revision(4), body: QueryResultBody::Range(found) },
            staleness_ms: Some(7),
        },
        ResponseBody::Status(Box::new(report)),
        ResponseBody::Members(vec![member]),
        ResponseBody::Pong,
        ResponseBody::Refused(Refusal::NotLeader { leader: hint() }),
        ResponseBody::Refused(Refusal::Busy { retry_after_ms: 3, reason: "full".to_owned() }),
        ResponseBody::Refused(Refusal::Invalid { reason: "é".to_owned() }),
        ResponseBody::Refused(Refusal::NoSpace(NoSpace { free_bytes: 1, needed_bytes: 2 })),
        ResponseBody::Unknown { leader: Some(hint()) },
        ResponseBody::Failed { reason: "disk".to_owned() },
    ]
    .into_iter()
    .zip(0..)
    .map(|(body, id)| Response { id, body, leader: None })
    .collect()
}
