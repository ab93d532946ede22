//! The services Lock and Election.
//!
//! Each contender has the key `NAME/LEASE`, attached to its lease. The one that was created first holds the lock or
//! leads. Clients that do the same with transactions and watches contend with these.

use std::pin::pin;

use bytes::Bytes;
use futures_util::stream::{self, BoxStream};
use futures_util::{Stream, StreamExt, TryStreamExt, future};
use raft_server_protocol::commands::KeyRange;
use raft_server_store::etcd_types::etcd::compare::{CompareTarget, Operand};
use raft_server_store::etcd_types::etcd::event::EventType;
use raft_server_store::etcd_types::etcd::range_request::{SortOrder, SortTarget};
use raft_server_store::etcd_types::etcd::request_op::Request;
use raft_server_store::etcd_types::etcd::response_op::Response;
use raft_server_store::etcd_types::etcd::{
    CampaignRequest, CampaignResponse, Compare, DeleteRangeRequest, Event, HeaderResponse,
    KeyValue, LeaderKey, LeaderRequest, LeaderResponse, LeaseGrantRequest, LockRequest,
    LockResponse, ProclaimRequest, PutRequest, RangeRequest, RequestOp, ResignRequest,
    ResponseHeader, TxnRequest, TxnResponse, UnlockRequest, WatchCreateRequest, WatchRequest,
    watch_request,
};
use raft_server_store::etcd_types::{Code, Error};

use super::caller::Caller;
use super::state::Services;

/// The time of the lease of a contender that names none, in seconds. Nobody renews it.
const DEFAULT_TTL: i64 = 60;

/// Deletes the key of a contender whose call ends before its turn, unless a later call has written it again.
struct Withdrawal(Option<(Services, Caller, LeaderKey)>);

impl Services {
    /// Waits until the caller holds a lock.
    pub async fn lock(&self, caller: &Caller, request: LockRequest) -> Result<LockResponse, Error> {
        let (header, own) =
            self.contend(caller, &request.name, request.lease, Bytes::new()).await?;
        Ok(LockResponse { header, key: own.key })
    }

    /// Releases a lock.
    pub async fn unlock(
        &self,
        caller: &Caller,
        request: UnlockRequest,
    ) -> Result<HeaderResponse, Error> {
        let delete = DeleteRangeRequest { key: request.key, ..Default::default() };
        Ok(HeaderResponse { header: self.delete_range(caller, delete).await?.header })
    }

    /// Waits until the caller leads an election.
    pub async fn campaign(
        &self,
        caller: &Caller,
        request: CampaignRequest,
    ) -> Result<CampaignResponse, Error> {
        let (header, own) =
            self.contend(caller, &request.name, request.lease, request.value).await?;
        Ok(CampaignResponse { header, leader: Some(own) })
    }

    /// Changes the value of the leader.
    pub async fn proclaim(
        &self,
        caller: &Caller,
        request: ProclaimRequest,
    ) -> Result<HeaderResponse, Error> {
        let own = request.leader.ok_or_else(missing_leader)?;
        let put = PutRequest {
            key: own.key.clone(),
            value: request.value,
            lease: own.lease,
            ..Default::default()
        };
        let txn = self.if_created_at(caller, &own, Request::RequestPut(put)).await?;
        if !txn.succeeded {
            return Err(Error::new(Code::Unknown, "election: not leader"));
        }
        Ok(HeaderResponse { header: txn.header })
    }

    /// Gives up the leadership.
    pub async fn resign(
        &self,
        caller: &Caller,
        request: ResignRequest,
    ) -> Result<HeaderResponse, Error> {
        let own = request.leader.ok_or_else(missing_leader)?;
        let delete = DeleteRangeRequest { key: own.key.clone(), ..Default::default() };
        let txn = self.if_created_at(caller, &own, Request::RequestDeleteRange(delete)).await?;
        Ok(HeaderResponse { header: txn.header })
    }

    /// The key of the leader.
    pub async fn leader(
        &self,
        caller: &Caller,
        request: LeaderRequest,
    ) -> Result<LeaderResponse, Error> {
        let leader = self.first(caller, contenders(&request.name)).await?;
        leader
            .kv
            .is_some()
            .then_some(leader)
            .ok_or_else(|| Error::new(Code::Unknown, "election: no leader"))
    }

    /// The key of the leader, now and after each change.
    pub fn observe(
        &self,
        caller: Caller,
        request: LeaderRequest,
    ) -> impl Stream<Item = Result<LeaderResponse, Error>> + Send + use<> {
        let observer = Observer { services: self.clone(), caller, name: request.name, known: None };
        stream::try_unfold(observer, |mut observer| async move {
            observer.next().await.map(|leader| Some((leader, observer)))
        })
    }

    async fn contend(
        &self,
        caller: &Caller,
        name: &Bytes,
        mut lease: i64,
        value: Bytes,
    ) -> Result<(Option<ResponseHeader>, LeaderKey), Error> {
        if lease == 0 {
            lease =
                self.lease_grant(caller, LeaseGrantRequest { ttl: DEFAULT_TTL, id: 0 }).await?.id;
        }
        let sign = if lease < 0 { "-" } else { "" };
        let key = [name, format!("/{sign}{:x}", lease.unsigned_abs()).as_bytes()].concat().into();
        let mut own = LeaderKey { name: name.clone(), key, rev: 0, lease };
        let write =
            PutRequest { key: own.key.clone(), value, lease, prev_kv: true, ..Default::default() };
        // In a task of its own: a key that is created after the caller has left must be withdrawn too.
        let (services, client) = (self.clone(), caller.clone());
        let written = tokio::spawn(async move {
            let put = services.put(&client, write).await?;
            let created = put.prev_kv.map(|existing| existing.create_revision);
            own.rev = created.unwrap_or_else(|| put.header.unwrap_or_default().revision);
            // An earlier call with the same lease may hold the lock.
            let withdrawal = Withdrawal(created.is_none().then(|| (services, client, own.clone())));
            Ok::<_, Error>((withdrawal, own))
        });
        let (mut withdrawal, own) = written.await.map_err(|_| Error::STOPPED)??;
        let header = self.wait_for_turn(caller, &own).await?;
        withdrawal.0 = None;
        Ok((header, own))
    }

    /// Waits until all contenders before this one are gone.
    async fn wait_for_turn(
        &self,
        caller: &Caller,
        own: &LeaderKey,
    ) -> Result<Option<ResponseHeader>, Error> {
        let before = RangeRequest {
            sort_order: SortOrder::Descend.into(),
            max_create_revision: own.rev - 1,
            ..contenders(&own.name)
        };
        loop {
            let txn =
                self.if_created_at(caller, own, Request::RequestRange(before.clone())).await?;
            if !txn.succeeded {
                return Err(Error::new(Code::Unknown, "mutex: session is expired"));
            }
            let Some(last) = first_key(&txn) else { return Ok(txn.header) };
            let after = txn.header.unwrap_or_default().revision;
            let is_awaited = |event: &Event| {
                event.r#type() == EventType::Delete
                    && event.kv.as_ref().is_some_and(|kv| kv.key == last.key || kv.key == own.key)
            };
            let events = self.events(caller, &own.name, after);
            // After a compaction the keys are read again too.
            pin!(events.try_filter(|event| future::ready(is_awaited(event)))).try_next().await?;
        }
    }

    /// The events of all contenders after a revision. It ends if they are compacted.
    fn events(
        &self,
        caller: &Caller,
        name: &Bytes,
        after: i64,
    ) -> BoxStream<'static, Result<Event, Error>> {
        let RangeRequest { key, range_end, .. } = contenders(name);
        let create =
            WatchCreateRequest { key, range_end, start_revision: after + 1, ..Default::default() };
        let request = WatchRequest { request: Some(watch_request::Request::CreateRequest(create)) };
        let responses = self.watch(caller.clone(), stream::iter([Ok(request)]));
        let open = responses.try_take_while(|response| {
            future::ready(match response.cancel_reason.as_str() {
                "" => Ok(!response.canceled),
                reason => Err(Error::new(Code::Unknown, reason.to_owned())),
            })
        });
        open.map_ok(|response| stream::iter(response.events).map(Ok)).try_flatten().boxed()
    }

    async fn first(&self, caller: &Caller, request: RangeRequest) -> Result<LeaderResponse, Error> {
        let (mut range, _) = self.range(caller, request).await?;
        Ok(LeaderResponse { header: range.header, kv: range.kvs.pop() })
    }

    async fn if_created_at(
        &self,
        caller: &Caller,
        own: &LeaderKey,
        op: Request,
    ) -> Result<TxnResponse, Error> {
        self.txn(
            caller,
            conditional(own, (CompareTarget::Create, Operand::CreateRevision(own.rev)), op),
        )
        .await
    }
}

struct Observer {
    services: Services,
    caller: Caller,
    name: Bytes,
    /// The leader at a revision, and the events since an earlier one.
    known: Option<(LeaderResponse, BoxStream<'static, Result<Event, Error>>)>,
}

impl Observer {
    async fn next(&mut self) -> Result<LeaderResponse, Error> {
        let Self { services, caller, name, known } = self;
        loop {
            let Some((leader, events)) = known else {
                let leader = services.first(caller, contenders(name)).await?;
                let events =
                    services.events(caller, name, leader.header.unwrap_or_default().revision);
                *known = Some((leader.clone(), events));
                if leader.kv.is_some() {
                    return Ok(leader);
                }
                continue;
            };
            let Some(event) = events.try_next().await? else {
                *known = None;
                continue;
            };
            let (kind, kv) = (event.r#type(), event.kv.unwrap_or_default());
            let revision = kv.mod_revision;
            let is_known = revision <= leader.header.unwrap_or_default().revision;
            if is_known || leader.kv.as_ref().is_some_and(|leader| leader.key != kv.key) {
                continue;
            }
            let kv = match kind {
                EventType::Put => Some(kv),
                EventType::Delete => {
                    services.first(caller, RangeRequest { revision, ..contenders(name) }).await?.kv
                }
            };
            *leader = LeaderResponse { header: services.header_at(revision), kv };
            if leader.kv.is_some() {
                return Ok(leader.clone());
            }
        }
    }
}

impl Drop for Withdrawal {
    fn drop(&mut self) {
        if let Some((services, caller, own)) = self.0.take()
            && let Ok(runtime) = tokio::runtime::Handle::try_current()
        {
            let delete = Request::RequestDeleteRange(DeleteRangeRequest {
                key: own.key.clone(),
                ..Default::default()
            });
            let txn =
                conditional(&own, (CompareTarget::Mod, Operand::ModRevision(own.rev)), delete);
            // If that fails, the key ends with its lease.
            runtime.spawn(async move { services.txn(&caller, txn).await });
        }
    }
}

/// Reads the contender that was created first.
fn contenders(name: &Bytes) -> RangeRequest {
    let key = Bytes::from([name, &b"/"[..]].concat());
    RangeRequest {
        range_end: KeyRange::Prefix(key.clone()).end().unwrap_or_default(),
        key,
        limit: 1,
        sort_order: SortOrder::Ascend.into(),
        sort_target: SortTarget::Create.into(),
        ..Default::default()
    }
}

/// An operation that runs if a property of the key of a contender equals an operand.
fn conditional(
    own: &LeaderKey,
    (target, operand): (CompareTarget, Operand),
    op: Request,
) -> TxnRequest {
    let compare = Compare {
        target: target.into(),
        key: own.key.clone(),
        operand: Some(operand),
        ..Default::default()
    };
    TxnRequest {
        compare: vec![compare],
        success: vec![RequestOp { request: Some(op) }],
        failure: Vec::new(),
    }
}

/// The first key that a transaction with one range has read.
fn first_key(txn: &TxnResponse) -> Option<&KeyValue> {
    let response = txn.responses.first()?.response.as_ref()?;
    if let Response::ResponseRange(range) = response { range.kvs.first() } else { None }
}

fn missing_leader() -> Error {
    Error::new(Code::Unknown, "\"leader\" field must be provided")
}
