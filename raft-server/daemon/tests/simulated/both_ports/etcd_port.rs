//! Steps through the methods of etcd's API. The conversions share no code with those of the server.

use bytes::Bytes;
use futures_util::stream::BoxStream;
use futures_util::{StreamExt, stream};
use raft_server_fixtures::etcd_requests::creation;
use raft_server_protocol::commands::{
    Compare, DeleteRange, Deleted, Expected, KeyRange, KeyValue, Projection, Put, RangeRequest,
    RangeResult, Relation, Revision, Txn, TxnOp, TxnOpResult,
};
use raft_server_protocol::wire::{Event, EventKind, LeaseId, WatchRequest};
use raft_server_service::service::Services;
use raft_server_store::etcd_types::etcd::compare::{CompareResult, CompareTarget, Operand};
use raft_server_store::etcd_types::etcd::event::EventType;
use raft_server_store::etcd_types::etcd::request_op::Request;
use raft_server_store::etcd_types::etcd::response_op::Response;
use raft_server_store::etcd_types::{Error, etcd};
use tokio::time::timeout;

use super::steps::{Outcome, Refusal, Step, UNKNOWN_LEASE};
use super::{SILENCE, TTL};
use crate::simulated::identities::caller;

/// A stream with one watch.
pub(super) struct EtcdWatch(BoxStream<'static, Result<etcd::WatchResponse, Error>>);

impl EtcdWatch {
    pub(super) fn new(services: &Services, request: &WatchRequest) -> Self {
        let (key, range_end) = bounds(&request.range);
        let create = etcd::WatchCreateRequest {
            key,
            range_end,
            start_revision: request.from.map_or(0, Revision::field),
            prev_kv: request.prev_kv,
            ..Default::default()
        };
        Self(services.watch(caller(), stream::iter([Ok(creation(create))])).boxed())
    }

    pub(super) async fn next(&mut self) -> Result<Vec<Event>, Refusal> {
        loop {
            let response = self.0.next().await.unwrap().unwrap();
            if response.canceled {
                return Err(Refusal::WatchCompacted(revision(response.compact_revision)));
            }
            if !response.events.is_empty() {
                return Ok(response.events.into_iter().map(event).collect());
            }
        }
    }
}

pub(super) async fn take(services: &Services, step: &Step, lease: &mut LeaseId) -> Outcome {
    Outcome::Refused(match call(services, step, lease).await {
        Ok(outcome) => return outcome,
        Err(error) if error == Error::COMPACTED => Refusal::Compacted,
        Err(error) if error == Error::FUTURE_REVISION => Refusal::FutureRevision,
        Err(error) if error == Error::LEASE_NOT_FOUND => Refusal::NoSuchLease,
        Err(error) => panic!("{step:?}: {error}"),
    })
}

async fn call(services: &Services, step: &Step, lease: &mut LeaseId) -> Result<Outcome, Error> {
    let caller = &caller();
    let put_with = async |request: &Put, LeaseId(lease)| {
        let response = services.put(caller, etcd::PutRequest { lease, ..put(request) }).await?;
        Ok::<_, Error>((response.header, Some(of_put(response))))
    };
    let (header, result) = match step {
        Step::Put(request) => put_with(request, LeaseId(0)).await?,
        Step::PutWithLease(request) => put_with(request, *lease).await?,
        Step::PutWithUnknownLease(request) => put_with(request, UNKNOWN_LEASE).await?,
        Step::Delete(request) => {
            let response = services.delete_range(caller, delete(request)).await?;
            (response.header, Some(of_delete(response)))
        }
        Step::Range(request) => {
            let (response, _) = services.range(caller, range(request)).await?;
            (response.header, Some(of_range(response)))
        }
        Step::Txn(request) => return txn(services, request).await,
        Step::Compact(at) => {
            let request = etcd::CompactionRequest { revision: at.field(), physical: false };
            (services.compact(caller, request).await?.header, None)
        }
        Step::ReplaceLease => {
            let revoked = services.lease_revoke(caller, etcd::LeaseRequest { id: lease.0 }).await?;
            let request = etcd::LeaseGrantRequest { ttl: TTL.as_secs().cast_signed(), id: 0 };
            *lease = LeaseId(services.lease_grant(caller, request).await?.id);
            (revoked.header, None)
        }
        Step::Watch(request) => return past_events(services, request).await,
    };
    Ok(Outcome::plain(revision(header.unwrap().revision), result))
}

async fn txn(services: &Services, txn: &Txn) -> Result<Outcome, Error> {
    let request = etcd::TxnRequest {
        compare: txn.compare.iter().map(compare).collect(),
        success: txn.then.iter().map(op).collect(),
        failure: txn.otherwise.iter().map(op).collect(),
    };
    let etcd::TxnResponse { header, succeeded, responses } =
        services.txn(&caller(), request).await?;
    let ops = if succeeded { &txn.then } else { &txn.otherwise };
    assert_eq!(responses.len(), ops.len(), "{txn:?}");
    let result = |(response, op): (etcd::ResponseOp, &TxnOp)| match (response.response, op) {
        (Some(Response::ResponsePut(it)), TxnOp::Put(_)) => of_put(it),
        (Some(Response::ResponseDeleteRange(it)), TxnOp::DeleteRange(_)) => of_delete(it),
        (Some(Response::ResponseRange(it)), TxnOp::Range(_)) => of_range(it),
        other => panic!("{other:?}"),
    };
    let results = responses.into_iter().zip(ops).map(result).collect();
    Ok(Outcome::Done { revision: revision(header.unwrap().revision), succeeded, results })
}

async fn past_events(services: &Services, request: &WatchRequest) -> Result<Outcome, Error> {
    // Otherwise this member may lack the last compaction.
    services.range(&caller(), etcd::RangeRequest { key: "a".into(), ..Default::default() }).await?;
    let (mut watch, mut events) = (EtcdWatch::new(services, request), Vec::new());
    while let Ok(next) = timeout(SILENCE, watch.next()).await {
        match next {
            Ok(next) => events.extend(next),
            Err(refusal) => return Ok(Outcome::Refused(refusal)),
        }
    }
    Ok(Outcome::Events(events))
}

fn compare(compare: &Compare) -> etcd::Compare {
    let result = match compare.relation {
        Relation::Equal => CompareResult::Equal,
        Relation::NotEqual => CompareResult::NotEqual,
        Relation::Less => CompareResult::Less,
        Relation::Greater => CompareResult::Greater,
    };
    let (target, operand) = match compare.expected.clone() {
        Expected::Value(value) => (CompareTarget::Value, Operand::Value(value)),
        Expected::Version(it) => (CompareTarget::Version, Operand::Version(it.cast_signed())),
        Expected::CreateRevision(at) => {
            (CompareTarget::Create, Operand::CreateRevision(at.field()))
        }
        Expected::ModRevision(at) => (CompareTarget::Mod, Operand::ModRevision(at.field())),
    };
    etcd::Compare {
        key: compare.key.clone(),
        result: result.into(),
        target: target.into(),
        operand: Some(operand),
        ..Default::default()
    }
}

fn op(op: &TxnOp) -> etcd::RequestOp {
    let request = match op {
        TxnOp::Put(it) => Request::RequestPut(put(it)),
        TxnOp::DeleteRange(it) => Request::RequestDeleteRange(delete(it)),
        TxnOp::Range(it) => Request::RequestRange(range(it)),
    };
    etcd::RequestOp { request: Some(request) }
}

fn put(put: &Put) -> etcd::PutRequest {
    let Put { key, value, prev_kv } = put.clone();
    etcd::PutRequest { key, value, prev_kv, ..Default::default() }
}

fn delete(delete: &DeleteRange) -> etcd::DeleteRangeRequest {
    let (key, range_end) = bounds(&delete.range);
    etcd::DeleteRangeRequest { key, range_end, prev_kv: delete.prev_kv }
}

fn range(request: &RangeRequest) -> etcd::RangeRequest {
    let (key, range_end) = bounds(&request.range);
    etcd::RangeRequest {
        key,
        range_end,
        limit: request.limit.map_or(0, u64::cast_signed),
        revision: request.revision.map_or(0, Revision::field),
        keys_only: request.projection == Projection::KeysOnly,
        count_only: request.projection == Projection::CountOnly,
        ..Default::default()
    }
}

/// A zero byte stands for no bound.
fn bounds(range: &KeyRange) -> (Bytes, Bytes) {
    let or_open = |bound: Option<Bytes>| bound.unwrap_or_else(|| "\0".into());
    let start = or_open(Some(range.start().clone()).filter(|start| !start.is_empty()));
    (start, if matches!(range, KeyRange::Key(_)) { Bytes::new() } else { or_open(range.end()) })
}

fn of_put(response: etcd::PutResponse) -> TxnOpResult {
    TxnOpResult::Put { prev_kv: response.prev_kv.map(key_value) }
}

fn of_delete(response: etcd::DeleteRangeResponse) -> TxnOpResult {
    let prev_kvs = response.prev_kvs.into_iter().map(key_value).collect();
    TxnOpResult::DeleteRange(Deleted { count: response.deleted.unsigned_abs(), prev_kvs })
}

/// The native protocol has a count only if the whole range was read.
fn of_range(response: etcd::RangeResponse) -> TxnOpResult {
    TxnOpResult::Range(RangeResult {
        kvs: response.kvs.into_iter().map(key_value).collect(),
        more: response.more,
        count: (!response.more).then(|| response.count.unsigned_abs()),
    })
}

fn event(event: etcd::Event) -> Event {
    let kind = match event.r#type() {
        EventType::Put => EventKind::Put,
        EventType::Delete => EventKind::Delete,
    };
    Event { kind, kv: key_value(event.kv.unwrap()), prev_kv: event.prev_kv.map(key_value) }
}

fn key_value(kv: etcd::KeyValue) -> KeyValue {
    KeyValue {
        key: kv.key,
        value: kv.value,
        create_revision: revision(kv.create_revision),
        mod_revision: revision(kv.mod_revision),
        version: kv.version.unsigned_abs(),
    }
}

fn revision(field: i64) -> Revision {
    Revision(field.try_into().unwrap())
}
