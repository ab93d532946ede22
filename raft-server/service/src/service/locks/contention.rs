//! Whose turn it is at a lock or an election.
//!
//! Each contender has the key `NAME/LEASE`, attached to its lease. The one that was created first holds the lock or
//! leads. Clients that do the same with transactions and watches contend with these.
//!
//! A client may have several calls with one lease, at different members, and each writes the key. A call that fails
//! withdraws the key only if no call held the lock when it wrote, and the key was not written again. A call that
//! succeeds makes sure that its write is the last one. So no key is withdrawn from a holder.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::stream::{self, BoxStream};
use futures_util::{StreamExt, TryStreamExt, future};
use raft_server_protocol::commands::KeyRange;
use raft_server_protocol::wire::LeaseId;
use raft_server_store::access::ROOT;
use raft_server_store::etcd_types::etcd::compare::{CompareTarget, Operand};
use raft_server_store::etcd_types::etcd::range_request::{SortOrder, SortTarget};
use raft_server_store::etcd_types::etcd::request_op::Request;
use raft_server_store::etcd_types::etcd::response_op::Response;
use raft_server_store::etcd_types::etcd::watch_create_request::FilterType;
use raft_server_store::etcd_types::etcd::{
    AlarmType, Compare, DeleteRangeRequest, Event, KeyValue, LeaderKey, LeaseGrantRequest,
    PutRequest, RangeRequest, RequestOp, ResponseHeader, TxnRequest, TxnResponse,
    WatchCreateRequest, WatchRequest, watch_request,
};
use raft_server_store::etcd_types::store::command::Op;
use raft_server_store::etcd_types::{Code, Error};
use tokio::sync::watch;
use tokio::time::timeout;

use super::Locks;
use crate::service::auth::caller::Caller;
use crate::service::watches::response::SharedResponse;

/// The time of the lease of a contender that names none, in seconds. Nobody renews it.
const DEFAULT_TTL: i64 = 60;
/// The attempts to write a key while the cluster is unavailable.
const ATTEMPTS_MAX: usize = 5;
/// The same with those whose leader was lost. Each of these may have written a key that stays in the queue until a
/// later attempt succeeds, or its lease ends.
const UNKNOWN_ATTEMPTS_MAX: usize = 100;

/// Deletes the key of a contender whose call fails.
struct Withdrawal(Option<Written>);

/// The key of a contender, as its call has written it.
struct Written {
    locks: Arc<Locks>,
    own: LeaderKey,
    at: i64,
    /// A port that closes waits for it.
    _pending: watch::Receiver<()>,
}

/// Where a contender stands.
struct Place {
    header: Option<ResponseHeader>,
    /// The last of those that were created before it.
    predecessor: Option<Bytes>,
    /// The revision at which its key was written last.
    written_at: i64,
}

/// A call that has written its key.
struct Entered {
    own: LeaderKey,
    written_at: i64,
    withdrawal: Option<Withdrawal>,
}

impl Locks {
    /// Waits until it is the turn of a lease.
    pub(super) async fn contend(
        self: &Arc<Self>,
        caller: &Caller,
        name: &Bytes,
        mut lease: i64,
        value: Bytes,
    ) -> Result<(Option<ResponseHeader>, LeaderKey), Error> {
        let caller = &self.auth.logged_in(caller).await?;
        if lease == 0 {
            lease = self
                .leases
                .lease_grant(caller, LeaseGrantRequest { ttl: DEFAULT_TTL, id: 0 })
                .await?
                .id;
        }
        let key = LeaseId(lease).contender_key(name);
        let own = LeaderKey { name: name.clone(), key, rev: 0, lease };
        loop {
            // In a task of its own: a key that is written after the caller has left must be withdrawn too.
            let entering = Arc::clone(self).enter(caller.clone(), own.clone(), value.clone());
            let entered = tokio::spawn(entering).await.map_err(|_| Error::STOPPED)??;
            if let Some(place) = self.wait_for_turn(caller, &entered).await? {
                entered.withdrawal.into_iter().for_each(Withdrawal::cancel);
                return Ok((place.header, entered.own));
            }
            if !self.was_withdrawn_by_another_call(caller, &entered).await? {
                return Err(Error::new(Code::Unknown, "mutex: session is expired"));
            }
        }
    }

    /// Returns once no call contends, and the keys of those that have failed are deleted.
    pub(crate) async fn until_withdrawn(&self) {
        self.state.contenders.closed().await;
    }

    /// The events of some watches after a revision. It ends if they are compacted.
    pub(crate) fn events(
        &self,
        caller: &Caller,
        watches: Vec<WatchCreateRequest>,
        after: i64,
    ) -> BoxStream<'static, Result<Event, Error>> {
        let request = move |create| {
            let create = WatchCreateRequest { start_revision: after + 1, ..create };
            Ok(WatchRequest { request: Some(watch_request::Request::CreateRequest(create)) })
        };
        let responses =
            self.watches.watch_shared(caller.clone(), stream::iter(watches).map(request));
        let open = responses.try_take_while(|response| {
            future::ready(match response.own.cancel_reason.as_str() {
                "" => Ok(!response.own.canceled),
                reason => Err(Error::new(Code::Unknown, reason.to_owned())),
            })
        });
        let events = |mut response: SharedResponse| {
            // The events count for their budgets until the last one is taken.
            let shares = std::mem::take(&mut response.shares);
            stream::iter(response.into_message().events).map(move |event| Ok((event, &shares).0))
        };
        open.map_ok(events).try_flatten().boxed()
    }

    async fn enter(
        self: Arc<Self>,
        caller: Caller,
        mut own: LeaderKey,
        value: Bytes,
    ) -> Result<Entered, Error> {
        let (key, lease, _pending) =
            (own.key.clone(), own.lease, self.state.contenders.subscribe());
        let write = PutRequest { key, value, lease, prev_kv: true, ..Default::default() };
        let put = self.until_available(|| self.keys.put(&caller, write.clone())).await?;
        let written_at = put.header.unwrap_or_default().revision;
        own.rev = put.prev_kv.map_or(written_at, |existing| existing.create_revision);
        // Unless others were before it, an earlier call with the same lease may hold the lock.
        let had_predecessor = || async {
            let then = RangeRequest { revision: written_at, ..predecessor(&own) };
            let read = match self.keys.range(&caller, then).await {
                Err(error) if error == Error::COMPACTED => {
                    self.keys.range(&caller, predecessor(&own)).await
                }
                read => read,
            };
            Ok(!read?.0.kvs.is_empty())
        };
        let may_withdraw = own.rev == written_at || self.until_available(had_predecessor).await?;
        let written = Written { locks: self, own: own.clone(), at: written_at, _pending };
        let withdrawal = may_withdraw.then(|| Withdrawal(Some(written)));
        Ok(Entered { own, written_at, withdrawal })
    }

    /// `None` if its key is gone.
    async fn wait_for_turn(
        &self,
        caller: &Caller,
        entered: &Entered,
    ) -> Result<Option<Place>, Error> {
        let own = &entered.own;
        loop {
            let Some(place) = self.place_of(caller, own).await? else { return Ok(None) };
            let Some(predecessor) = place.predecessor.clone() else {
                let is_held =
                    place.written_at == entered.written_at || self.write_again(caller, own).await?;
                return Ok(is_held.then_some(place));
            };
            let deletions = [predecessor, own.key.clone()].map(deletions_of).into();
            let after = place.header.unwrap_or_default().revision;
            // After a compaction the keys are read again too.
            self.events(caller, deletions, after).try_next().await?;
        }
    }

    async fn place_of(&self, caller: &Caller, own: &LeaderKey) -> Result<Option<Place>, Error> {
        let itself = RangeRequest { key: own.key.clone(), keys_only: true, ..Default::default() };
        let ops = [predecessor(own), itself].map(Request::RequestRange);
        let txn = self.keys.txn(caller, if_created(own, ops)).await?;
        let predecessor = first_key(&txn, 0).map(|kv| kv.key.clone());
        let place =
            |kv: &KeyValue| Place { header: txn.header, predecessor, written_at: kv.mod_revision };
        Ok(first_key(&txn, 1).map(place))
    }

    /// A later call has written the key, and may withdraw it. Returns false if it has done so.
    async fn write_again(&self, caller: &Caller, own: &LeaderKey) -> Result<bool, Error> {
        let (key, lease) = (own.key.clone(), own.lease);
        let put = PutRequest { key, lease, ignore_value: true, ..Default::default() };
        let write = || self.keys.txn(caller, if_created(own, [Request::RequestPut(put.clone())]));
        Ok(self.until_available(write).await?.succeeded)
    }

    /// For a key that is gone: whether its lease exists, and another call had written it last.
    async fn was_withdrawn_by_another_call(
        &self,
        caller: &Caller,
        entered: &Entered,
    ) -> Result<bool, Error> {
        let watch = WatchCreateRequest { prev_kv: true, ..deletions_of(entered.own.key.clone()) };
        let deletion = self.events(caller, vec![watch], entered.written_at).try_next().await?;
        let last = deletion.and_then(|event| event.prev_kv);
        let has_lease = self.reader.tables(|it| it.leases.live(entered.own.lease).is_some());
        Ok(has_lease && last.is_some_and(|last| last.mod_revision != entered.written_at))
    }

    /// Repeats a step whose outcome is unknown, or that has found no leader.
    async fn until_available<T, F: Future<Output = Result<T, Error>>>(
        &self,
        step: impl Fn() -> F,
    ) -> Result<T, Error> {
        let mut attempts = 1;
        for _ in 1..UNKNOWN_ATTEMPTS_MAX {
            match step().await {
                Err(error) if error == Error::LEADER_FAILED => {}
                Err(error) if error.code() == Code::Unavailable && attempts < ATTEMPTS_MAX => {
                    attempts += 1
                }
                ended => return ended,
            }
            self.pause_before_attempt().await?;
        }
        step().await
    }

    /// Further attempts would keep the store of a stopped node open.
    async fn pause_before_attempt(&self) -> Result<(), Error> {
        let stopped = timeout(self.replica.election_timeout(), self.node.stopped()).await;
        if stopped.is_ok() { Err(Error::STOPPED) } else { Ok(()) }
    }
}

impl Written {
    /// Deletes the key unless it was written again, however long the cluster refuses that. The caller may have lost its
    /// rights, so the root user does it.
    async fn withdraw(self) {
        let Self { locks, own, at, .. } = &self;
        let delete = DeleteRangeRequest { key: own.key.clone(), ..Default::default() };
        let unchanged = (CompareTarget::Mod, Operand::ModRevision(*at));
        let txn = conditional(own.key.clone(), unchanged, [Request::RequestDeleteRange(delete)]);
        loop {
            let root = locks.replica.reader.tables(|tables| tables.users.account(ROOT));
            // Thousands may wait here, so none proposes in vain.
            tokio::select! {
                biased;
                () = locks.readiness.until_leader_is(true) => {}
                _ = locks.replica.node.stopped() => return,
            }
            let is_refused = locks.replica.reader.tables(|it| it.has_alarm(AlarmType::Corrupt));
            if !is_refused && locks.proposer.propose(root, Op::Txn(txn.clone())).await.is_ok()
                || locks.pause_before_attempt().await.is_err()
            {
                return;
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
        if let Some(written) = self.0.take()
            && let Ok(runtime) = tokio::runtime::Handle::try_current()
        {
            runtime.spawn(written.withdraw());
        }
    }
}

/// Reads the contender that was created first.
pub(super) fn contenders(name: &Bytes) -> RangeRequest {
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
pub(super) fn if_created<const N: usize>(own: &LeaderKey, ops: [Request; N]) -> TxnRequest {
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

/// Reads the last contender that was created before this one.
fn predecessor(own: &LeaderKey) -> RangeRequest {
    RangeRequest {
        sort_order: SortOrder::Descend.into(),
        max_create_revision: own.rev - 1,
        keys_only: true,
        ..contenders(&own.name)
    }
}

fn deletions_of(key: Bytes) -> WatchCreateRequest {
    WatchCreateRequest { key, filters: vec![FilterType::Noput.into()], ..Default::default() }
}
