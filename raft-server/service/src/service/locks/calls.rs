//! The methods of locks and elections. [`contention`](super::contention) decides whose turn it is.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::stream::{self, BoxStream};
use futures_util::{Stream, TryStreamExt};
use raft_server_port::budgets::Class;
use raft_server_store::etcd_types::etcd::event::EventType;
use raft_server_store::etcd_types::etcd::request_op::Request;
use raft_server_store::etcd_types::etcd::{
    CampaignRequest, CampaignResponse, DeleteRangeRequest, Event, HeaderResponse, KeyValue,
    LeaderRequest, LeaderResponse, LockRequest, LockResponse, ProclaimRequest, PutRequest,
    RangeRequest, ResignRequest, UnlockRequest, WatchCreateRequest,
};
use raft_server_store::etcd_types::{Code, Error};

use super::Locks;
use super::contention::{contenders, if_created};
use crate::service::auth::caller::Caller;
use crate::service::room::Room;

impl Locks {
    pub(crate) async fn lock(
        self: &Arc<Self>,
        caller: &Caller,
        request: LockRequest,
    ) -> Result<LockResponse, Error> {
        let (header, own) =
            self.contend(caller, &request.name, request.lease, Bytes::new()).await?;
        Ok(LockResponse { header, key: own.key })
    }

    pub(crate) async fn unlock(
        &self,
        caller: &Caller,
        request: UnlockRequest,
    ) -> Result<HeaderResponse, Error> {
        let delete = DeleteRangeRequest { key: request.key, ..Default::default() };
        Ok(HeaderResponse { header: self.keys.delete_range(caller, delete).await?.header })
    }

    pub(crate) async fn campaign(
        self: &Arc<Self>,
        caller: &Caller,
        request: CampaignRequest,
    ) -> Result<CampaignResponse, Error> {
        let (header, own) =
            self.contend(caller, &request.name, request.lease, request.value).await?;
        Ok(CampaignResponse { header, leader: Some(own) })
    }

    pub(crate) async fn proclaim(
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
        let txn = self.keys.txn(caller, if_created(&own, [Request::RequestPut(put)])).await?;
        if !txn.succeeded {
            return Err(Error::new(Code::Unknown, "election: not leader"));
        }
        Ok(HeaderResponse { header: txn.header })
    }

    pub(crate) async fn resign(
        &self,
        caller: &Caller,
        request: ResignRequest,
    ) -> Result<HeaderResponse, Error> {
        let own = request.leader.ok_or_else(missing_leader)?;
        let delete = DeleteRangeRequest { key: own.key.clone(), ..Default::default() };
        let txn =
            self.keys.txn(caller, if_created(&own, [Request::RequestDeleteRange(delete)])).await?;
        Ok(HeaderResponse { header: txn.header })
    }

    pub(crate) async fn leader(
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

    pub(crate) fn observe(
        self: &Arc<Self>,
        caller: Caller,
        request: LeaderRequest,
    ) -> impl Stream<Item = Result<LeaderResponse, Error>> + Send + use<> {
        let caller = caller.in_stream();
        let observer =
            Observer { locks: Arc::clone(self), caller, name: request.name, known: None };
        stream::try_unfold(observer, |mut observer| async move {
            observer.next().await.map(|leader| Some((leader, observer)))
        })
    }

    /// The leader at a revision, for an observer. That reads it with its own rights and budgets.
    async fn successor(
        self: &Arc<Self>,
        caller: &Caller,
        name: &Bytes,
        revision: i64,
    ) -> Result<Option<KeyValue>, Error> {
        let all = RangeRequest { revision, ..contenders(name) };
        let (locks, scanner) = (Arc::clone(self), caller.clone());
        let keys = RangeRequest { keys_only: true, ..all.clone() };
        let scan = async move { Some(locks.first(&scanner, keys).await.ok()?.kv.map(|it| it.key)) };
        let request = match self.state.successors.at((name.clone(), revision), scan).await {
            Some(Some(key)) => RangeRequest { key, revision, ..Default::default() },
            Some(None) => return Ok(None),
            None => all,
        };
        Ok(self.first(caller, request).await?.kv)
    }

    async fn first(&self, caller: &Caller, request: RangeRequest) -> Result<LeaderResponse, Error> {
        let (mut range, _) = self.keys.range(caller, request).await?;
        Ok(LeaderResponse { header: range.header, kv: range.kvs.pop() })
    }
}

struct Observer {
    locks: Arc<Locks>,
    caller: Caller,
    name: Bytes,
    /// The leader at a revision, and the events since an earlier one.
    known: Option<(LeaderResponse, BoxStream<'static, Result<Event, Error>>)>,
}

impl Observer {
    async fn next(&mut self) -> Result<LeaderResponse, Error> {
        let Self { locks, caller, name, known } = self;
        loop {
            let Some((leader, events)) = known else {
                *caller = locks.auth.logged_in(caller).await?;
                let leader = locks.first(caller, contenders(name)).await?;
                let RangeRequest { key, range_end, .. } = contenders(name);
                let all = vec![WatchCreateRequest { key, range_end, ..Default::default() }];
                let events = locks.events(caller, all, leader.header.unwrap_or_default().revision);
                *known = Some((without_value(&leader), events));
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
                EventType::Put if Room::in_class(caller, Class::Stream).keep(kv.value.len()) => {
                    Ok(Some(kv))
                }
                // A range waits for room in the budgets of its client.
                EventType::Put => {
                    let key = Bytes::copy_from_slice(&kv.key);
                    drop(kv);
                    let request = RangeRequest { key, revision, ..Default::default() };
                    locks.first(caller, request).await.map(|it| it.kv)
                }
                EventType::Delete => locks.successor(caller, name, revision).await,
            };
            if kv.as_ref().is_err_and(|error| *error == Error::COMPACTED) {
                *known = None;
                continue;
            }
            let next = LeaderResponse { header: locks.replica.header_at(revision), kv: kv? };
            *leader = without_value(&next);
            if next.kv.is_some() {
                return Ok(next);
            }
        }
    }
}

fn without_value(leader: &LeaderResponse) -> LeaderResponse {
    let key = |kv: &KeyValue| KeyValue { key: kv.key.clone(), ..Default::default() };
    LeaderResponse { header: leader.header, kv: leader.kv.as_ref().map(key) }
}

fn missing_leader() -> Error {
    Error::new(Code::Unknown, "\"leader\" field must be provided")
}
