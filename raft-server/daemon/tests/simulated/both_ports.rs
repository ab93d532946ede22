//! The same random operations through the native protocol and through the methods of etcd's API.

use std::time::Duration;

use bytes::Bytes;
use raft_core::{NodeId, Prng};
use raft_server_client::Client;
use raft_server_protocol::commands::{
    Compare, DeleteRange, Expected, KeyRange, KeyValue, Put, RangeRequest, Relation, Txn, TxnOp,
    TxnOpResult,
};
use raft_server_protocol::wire::MemberChange;
use raft_server_service::service::{Caller, Services};
use raft_server_store::access::Access;
use raft_server_store::etcd_types::etcd;
use raft_server_store::etcd_types::etcd::compare::{CompareResult, CompareTarget, Operand};
use raft_server_store::etcd_types::etcd::request_op::Request;
use raft_server_store::etcd_types::etcd::response_op::Response;

use super::coordination::{put, with_cluster};
use super::nodes::client_ip;
use super::virtual_time::pass;

/// The keys of the two ports differ in their first byte only.
const PORTS: [char; 2] = ['n', 'e'];
const KEYS: u64 = 6;

/// A key without its first byte, with its value and its version.
type Row = (Bytes, Bytes, u64);
/// The branch that a transaction took, and the keys that each operation returned.
type Outcome = (bool, Vec<Vec<Row>>);

/// If a key has at most a version, one operation; otherwise another.
#[derive(Debug)]
struct Step {
    key: u64,
    version_max: u8,
    branches: [Operation; 2],
}

#[derive(Clone, Copy, Debug)]
enum Operation {
    Put { key: u64, value: u64 },
    Delete { start: u64, end: u64 },
    Read { start: u64, end: u64, limit: u8 },
}

fn caller() -> Caller {
    Caller::new(Access::default().grants_without_certificate(), client_ip(1), true)
}

#[test]
fn both_ports_give_the_same_results() {
    for seed in 0..3 {
        with_cluster(seed, async |cluster, client| {
            let prng = &mut Prng::new(seed);
            for _ in 0..100 {
                let (step, node) = (Step::random(prng), NodeId(1 + prng.below(3)));
                let of_etcd =
                    cluster.nodes.call(node, async |it| step.through_etcd(&it).await).await;
                assert_eq!(
                    Some(step.through_native(&client).await),
                    of_etcd,
                    "seed {seed}: {step:?}"
                );
            }
        });
    }
}

#[test]
fn no_removal_or_demotion_at_any_port_stops_a_cluster_with_a_member_that_is_down() {
    for seed in 0..8 {
        with_cluster(seed, async |cluster, client| {
            let prng = &mut Prng::new(seed);
            let down = NodeId(1 + prng.below(3));
            let [node, at] =
                [1, 1 + prng.below(2)].map(|step| NodeId((down.get() + step - 1) % 3 + 1));
            cluster.nodes.crash(down);
            pass(Duration::from_millis(prng.below(3_000))).await;
            let is_changed = match seed % 3 {
                0 => client.change_membership(MemberChange::Remove { node }, None).await.is_ok(),
                1 => client.change_membership(MemberChange::Demote { node }, None).await.is_ok(),
                _ => {
                    let request = etcd::MemberRequest { id: node.get() };
                    let remove = async |it: Services| it.member_remove(&caller(), request).await;
                    cluster.nodes.call(at, remove).await.unwrap().is_ok()
                }
            };
            assert!(!is_changed, "seed {seed}");
            client.put(put("a", "1")).await.unwrap_or_else(|error| panic!("seed {seed}: {error}"));
            client.change_membership(MemberChange::Remove { node: down }, None).await.unwrap();
        });
    }
}

impl Step {
    fn random(prng: &mut Prng) -> Self {
        let branches = [(); 2].map(|()| {
            let (start, small) = (prng.below(KEYS), *prng.pick(&[1, 2, 9]));
            let end = start + 1 + prng.below(3);
            match prng.below(5) {
                0 => Operation::Delete { start, end },
                1 | 2 => Operation::Read { start, end, limit: small },
                _ => Operation::Put { key: start, value: prng.below(100) },
            }
        });
        Self { key: prng.below(KEYS), version_max: *prng.pick(&[0, 1, 3]), branches }
    }

    async fn through_native(&self, client: &Client) -> Outcome {
        let key = |number| key(PORTS[0], number);
        let span = |start, end| KeyRange::Span { start: key(start), end: key(end) };
        let [then, otherwise] = self.branches.map(|operation| match operation {
            Operation::Put { key: at, value } => {
                TxnOp::Put(Put { key: key(at), value: value.to_string().into(), prev_kv: true })
            }
            Operation::Delete { start, end } => {
                TxnOp::DeleteRange(DeleteRange { range: span(start, end), prev_kv: true })
            }
            Operation::Read { start, end, limit } => TxnOp::Range(RangeRequest {
                limit: Some(limit.into()),
                ..RangeRequest::new(span(start, end))
            }),
        });
        let expected = Expected::Version(u64::from(self.version_max) + 1);
        let compare = vec![Compare { key: key(self.key), relation: Relation::Less, expected }];
        let txn = Txn { compare, then: vec![then], otherwise: vec![otherwise] };
        let result = client.txn(txn).await.unwrap().value;
        let rows = |result| {
            let kvs = match result {
                TxnOpResult::Put { prev_kv } => Vec::from_iter(prev_kv),
                TxnOpResult::DeleteRange(deleted) => deleted.prev_kvs,
                TxnOpResult::Range(range) => range.kvs,
            };
            kvs.into_iter().map(|kv: KeyValue| (kv.key.slice(1..), kv.value, kv.version)).collect()
        };
        (result.succeeded, result.results.into_iter().map(rows).collect())
    }

    async fn through_etcd(&self, services: &Services) -> Outcome {
        let key = |number| key(PORTS[1], number);
        let requests = self.branches.map(|operation| match operation {
            Operation::Put { key: at, value } => Request::RequestPut(etcd::PutRequest {
                key: key(at),
                value: value.to_string().into(),
                prev_kv: true,
                ..Default::default()
            }),
            Operation::Delete { start, end } => {
                let (key, range_end) = (key(start), key(end));
                Request::RequestDeleteRange(etcd::DeleteRangeRequest {
                    key,
                    range_end,
                    prev_kv: true,
                })
            }
            Operation::Read { start, end, limit } => {
                let (key, range_end, limit) = (key(start), key(end), limit.into());
                Request::RequestRange(etcd::RangeRequest {
                    key,
                    range_end,
                    limit,
                    ..Default::default()
                })
            }
        });
        let [success, failure] = requests.map(|it| vec![etcd::RequestOp { request: Some(it) }]);
        let compare = vec![etcd::Compare {
            key: key(self.key),
            result: CompareResult::Less.into(),
            target: CompareTarget::Version.into(),
            operand: Some(Operand::Version(i64::from(self.version_max) + 1)),
            ..Default::default()
        }];
        let txn =
            services.txn(&caller(), etcd::TxnRequest { compare, success, failure }).await.unwrap();
        let rows = |op: etcd::ResponseOp| {
            let kvs = match op.response.unwrap() {
                Response::ResponsePut(put) => Vec::from_iter(put.prev_kv),
                Response::ResponseDeleteRange(deleted) => deleted.prev_kvs,
                Response::ResponseRange(range) => range.kvs,
                Response::ResponseTxn(nested) => panic!("{nested:?}"),
            };
            kvs.into_iter()
                .map(|kv| (kv.key.slice(1..), kv.value, kv.version.unsigned_abs()))
                .collect()
        };
        (txn.succeeded, txn.responses.into_iter().map(rows).collect())
    }
}

fn key(port: char, number: u64) -> Bytes {
    format!("{port}{number}").into()
}
