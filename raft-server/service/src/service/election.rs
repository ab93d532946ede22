//! The services Lock and Election.
//!
//! Each contender has the key `NAME/LEASE`, attached to its lease. The one that was created first holds the lock or
//! leads. Clients that do the same with transactions and watches contend with these.

use bytes::Bytes;
use futures_util::stream::{self, BoxStream};
use futures_util::{Stream, StreamExt, TryStreamExt, future};
use raft_server_protocol::commands::KeyRange;
use raft_server_store::access::ROOT;
use raft_server_store::etcd_types::etcd::compare::{CompareTarget, Operand};
use raft_server_store::etcd_types::etcd::event::EventType;
use raft_server_store::etcd_types::etcd::range_request::{SortOrder, SortTarget};
use raft_server_store::etcd_types::etcd::request_op::Request;
use raft_server_store::etcd_types::etcd::response_op::Response;
use raft_server_store::etcd_types::etcd::watch_create_request::FilterType;
use raft_server_store::etcd_types::etcd::{
    CampaignRequest, CampaignResponse, Compare, DeleteRangeRequest, Event, HeaderResponse,
    KeyValue, LeaderKey, LeaderRequest, LeaderResponse, LeaseGrantRequest, LockRequest,
    LockResponse, ProclaimRequest, PutRequest, RangeRequest, RequestOp, ResignRequest,
    ResponseHeader, TxnRequest, TxnResponse, UnlockRequest, WatchCreateRequest, WatchRequest,
    watch_request,
};
use raft_server_store::etcd_types::store::command::Op;
use raft_server_store::etcd_types::{Code, Error};
use tokio::time::timeout;

use super::caller::Caller;
use super::state::Services;

/// The time of the lease of a contender that names none, in seconds. Nobody renews it.
const DEFAULT_TTL: i64 = 60;

/// The attempts to withdraw a key. After them it ends with its lease.
const WITHDRAWALS_MAX: usize = 10;

/// Deletes the key of a contender whose call fails, unless it was written again after this revision.
struct Withdrawal(Option<(Services, Bytes, i64)>);

/// Where a contender stands.
struct Place {
    header: Option<ResponseHeader>,
    /// The last of those that were created before it.
    predecessor: Option<Bytes>,
    /// The revision at which its key was written last.
    written_at: i64,
}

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
        let txn = self.txn(caller, if_created(&own, [Request::RequestPut(put)])).await?;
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
        let txn = self.txn(caller, if_created(&own, [Request::RequestDeleteRange(delete)])).await?;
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
        let caller = &self.logged_in(caller).await?;
        let write =
            PutRequest { key: own.key.clone(), value, lease, prev_kv: true, ..Default::default() };
        // In a task of its own: a key that is written after the caller has left must be withdrawn too.
        let (services, client) = (self.clone(), caller.clone());
        let entered = tokio::spawn(async move {
            let put = services.put(&client, write).await?;
            let (key, written_at) = (own.key.clone(), put.header.unwrap_or_default().revision);
            own.rev = put.prev_kv.map_or(written_at, |existing| existing.create_revision);
            let withdraw = || Withdrawal(Some((services.clone(), key.clone(), written_at)));
            let created = (own.rev == written_at).then(withdraw);
            let place = services.place_of(&client, &own).await?;
            // Unless others are before it, an earlier call with the same lease may hold the lock.
            let withdrawal = created.or_else(|| place.predecessor.is_some().then(withdraw));
            Ok::<_, Error>((withdrawal, own, written_at, place))
        });
        let (withdrawal, own, written_at, mut place) =
            entered.await.map_err(|_| Error::STOPPED)??;
        let has_waited = place.predecessor.is_some();
        while let Some(predecessor) = place.predecessor {
            let after = place.header.unwrap_or_default().revision;
            let deletions = [predecessor, own.key.clone()].map(|key| WatchCreateRequest {
                key,
                filters: vec![FilterType::Noput.into()],
                ..Default::default()
            });
            // After a compaction the keys are read again too.
            self.events(caller, deletions.into(), after).try_next().await?;
            place = self.place_of(caller, &own).await?;
        }
        if has_waited && place.written_at != written_at {
            self.take_back(caller, &own).await?;
        }
        withdrawal.into_iter().for_each(Withdrawal::cancel);
        Ok((place.header, own))
    }

    /// The caller of a call that may last longer than its token.
    async fn logged_in(&self, caller: &Caller) -> Result<Caller, Error> {
        Ok(caller.logged_in(&self.permit(caller, |_| Ok(())).await?))
    }

    async fn place_of(&self, caller: &Caller, own: &LeaderKey) -> Result<Place, Error> {
        let before = RangeRequest {
            sort_order: SortOrder::Descend.into(),
            max_create_revision: own.rev - 1,
            keys_only: true,
            ..contenders(&own.name)
        };
        let itself = RangeRequest { key: own.key.clone(), keys_only: true, ..Default::default() };
        let ops = [before, itself].map(Request::RequestRange);
        let txn = self.txn(caller, if_created(own, ops)).await?;
        let written_at = first_key(&txn, 1).ok_or_else(session_expired)?.mod_revision;
        let predecessor = first_key(&txn, 0).map(|kv| kv.key.clone());
        Ok(Place { header: txn.header, predecessor, written_at })
    }

    /// Writes the key of the holder again: a later call with the same lease has written it, and would withdraw it.
    async fn take_back(&self, caller: &Caller, own: &LeaderKey) -> Result<(), Error> {
        let (key, lease) = (own.key.clone(), own.lease);
        let put = PutRequest { key, lease, ignore_value: true, ..Default::default() };
        let txn = self.txn(caller, if_created(own, [Request::RequestPut(put)])).await?;
        txn.succeeded.then_some(()).ok_or_else(session_expired)
    }

    /// Deletes a key unless it was written again. The caller may have lost its rights, so the root user does it.
    async fn withdraw(self, key: Bytes, written_at: i64) {
        let delete = DeleteRangeRequest { key: key.clone(), ..Default::default() };
        let unchanged = (CompareTarget::Mod, Operand::ModRevision(written_at));
        let txn = conditional(key, unchanged, [Request::RequestDeleteRange(delete)]);
        for _ in 0..WITHDRAWALS_MAX {
            let root = self.0.reader.tables(|tables| tables.users.account(ROOT));
            match self.propose(root, Op::Txn(txn.clone())).await {
                Err(error) if error != Error::STOPPED => {}
                Ok(_) | Err(_) => return,
            }
            // It would keep the store of a stopped node open.
            if timeout(self.election_timeout(), self.0.node.stopped()).await.is_ok() {
                return;
            }
        }
    }

    /// The events of some watches after a revision. It ends if they are compacted.
    fn events(
        &self,
        caller: &Caller,
        watches: Vec<WatchCreateRequest>,
        after: i64,
    ) -> BoxStream<'static, Result<Event, Error>> {
        let request = move |create| {
            let create = WatchCreateRequest { start_revision: after + 1, ..create };
            Ok(WatchRequest { request: Some(watch_request::Request::CreateRequest(create)) })
        };
        let responses = self.watch(caller.clone(), stream::iter(watches).map(request));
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
                *caller = services.logged_in(caller).await?;
                let leader = services.first(caller, contenders(name)).await?;
                let RangeRequest { key, range_end, .. } = contenders(name);
                let all = vec![WatchCreateRequest { key, range_end, ..Default::default() }];
                let events =
                    services.events(caller, all, leader.header.unwrap_or_default().revision);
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

impl Withdrawal {
    fn cancel(mut self) {
        self.0 = None;
    }
}

impl Drop for Withdrawal {
    fn drop(&mut self) {
        if let Some((services, key, written_at)) = self.0.take()
            && let Ok(runtime) = tokio::runtime::Handle::try_current()
        {
            runtime.spawn(services.withdraw(key, written_at));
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

/// Operations that run if the key of a contender is still the one that it has created.
fn if_created<const N: usize>(own: &LeaderKey, ops: [Request; N]) -> TxnRequest {
    conditional(own.key.clone(), (CompareTarget::Create, Operand::CreateRevision(own.rev)), ops)
}

/// Operations that run if a property of a key equals an operand.
fn conditional<const N: usize>(
    key: Bytes,
    (target, operand): (CompareTarget, Operand),
    ops: [Request; N],
) -> TxnRequest {
    let compare =
        Compare { target: target.into(), key, operand: Some(operand), ..Default::default() };
    TxnRequest {
        compare: vec![compare],
        success: ops.map(|op| RequestOp { request: Some(op) }).into(),
        failure: Vec::new(),
    }
}

/// The first key that a range of a transaction has read.
fn first_key(txn: &TxnResponse, place: usize) -> Option<&KeyValue> {
    let response = txn.responses.get(place)?.response.as_ref()?;
    if let Response::ResponseRange(range) = response { range.kvs.first() } else { None }
}

fn session_expired() -> Error {
    Error::new(Code::Unknown, "mutex: session is expired")
}

fn missing_leader() -> Error {
    Error::new(Code::Unknown, "\"leader\" field must be provided")
}
