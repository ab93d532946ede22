//! The methods of the service Lease.

use std::sync::{Arc, OnceLock};
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream::{self, FuturesOrdered};
use futures_util::{Stream, StreamExt};
use raft_server_port::budgets::{Budget, Share};
use raft_server_store::access::Grants;
use raft_server_store::etcd_types::etcd::{
    Empty, HeaderResponse, LeaseGrantRequest, LeaseGrantResponse, LeaseKeepAliveResponse,
    LeaseLeasesResponse, LeaseRequest, LeaseStatus, LeaseTimeToLiveRequest,
    LeaseTimeToLiveResponse,
};
use raft_server_store::etcd_types::store::Lease;
use raft_server_store::etcd_types::store::command::Op;
use raft_server_store::etcd_types::store::output::Outcome;
use raft_server_store::etcd_types::{Code, Error};
use ring::rand::{SystemRandom, generate};
use tokio::time::timeout;

use super::clock::TTL_MAX;
use super::timer::{LeaseTimer, Question};
use crate::service::auth::caller::Caller;
use crate::service::base::Base;
use crate::service::layers::built_on;
use crate::service::read_threads::ReadKind;
use crate::service::room::Room;

/// The shortest time of a lease, in seconds.
const TTL_MIN: u64 = 2;
/// The keep-alives of one stream that are in progress at a time.
const STREAM_RENEWALS_MAX: usize = 8192;
/// The first keep-alive of a stream does not wait for the budget. So many may exceed it.
const EXCESS_RENEWALS_MAX: usize = 65_536;
/// The length of a lease in a list.
const LISTED_LEASE_BYTES: usize = 12;
/// How long a call waits for the end of a lease with many keys.
const ENDING_TIME_MAX: Duration = Duration::from_secs(120);

/// Serves the calls about leases.
pub(crate) struct Leases {
    pub(crate) base: Base,
    pub(crate) timer: Arc<LeaseTimer>,
}
built_on!(Leases.base: Base);

impl Leases {
    pub(crate) async fn lease_grant(
        &self,
        caller: &Caller,
        request: LeaseGrantRequest,
    ) -> Result<LeaseGrantResponse, Error> {
        if request.ttl > TTL_MAX {
            return Err(Error::TTL_TOO_LARGE);
        }
        let owner = caller.identity(self.auth.permit(caller, |_| Ok(())).await?.account.as_ref());
        let leases_max = self.config.options.limits.leases_max;
        if self.reader.tables(|tables| tables.leases.count_of(&owner)) >= leases_max {
            let text =
                format!("{owner} has {leases_max} leases: revoke some, or raise limit_leases");
            return Err(Error::new(Code::ResourceExhausted, text));
        }
        // A shorter lease could not be renewed during an election.
        let election = (3 * self.replica.election_timeout() / 2).as_millis().div_ceil(1000);
        let ttl_min = i64::try_from(election.max(TTL_MIN.into())).unwrap_or(TTL_MAX);
        let id = if request.id == 0 { random_id()? } else { request.id };
        let ttl = request.ttl.max(ttl_min);
        let output = self
            .gate
            .execute(caller, Op::Grant(Lease { id, ttl, owner, ..Lease::default() }))
            .await?;
        Ok(LeaseGrantResponse {
            header: self.replica.header_at(output.revision),
            id,
            ttl,
            error: String::new(),
        })
    }

    pub(crate) async fn lease_revoke(
        &self,
        caller: &Caller,
        request: LeaseRequest,
    ) -> Result<HeaderResponse, Error> {
        let output = self.gate.execute(caller, Op::Revoke(request)).await?;
        let Some(Outcome::Ending(granted_at)) = output.outcome else {
            return Ok(HeaderResponse { header: self.replica.header_at(output.revision) });
        };
        // The revocation has taken effect, which the errors of a barrier would deny.
        self.readiness.read_barrier().await.map_err(|_| Error::TIMED_OUT)?;
        self.until_ended(granted_at).await.map_err(|_| Error::TIMED_OUT)?;
        Ok(HeaderResponse { header: self.replica.header() })
    }

    pub(crate) fn lease_keep_alive<R>(
        self: &Arc<Self>,
        caller: Caller,
        requests: R,
    ) -> impl Stream<Item = Result<LeaseKeepAliveResponse, Error>> + Send + use<R>
    where
        R: Stream<Item = Result<LeaseRequest, Error>> + Send,
    {
        let stream = Arc::new((Arc::clone(self), caller, OnceLock::new()));
        let (mut requests, mut renewals) = (Box::pin(requests.fuse()), FuturesOrdered::new());
        stream::poll_fn(move |cx| {
            loop {
                let budget = stream.2.get().map(|(_, budget): &(Caller, Arc<Budget>)| budget);
                // Each stream may have one in progress, so those that are not read cannot stop it.
                while (renewals.is_empty()
                    || renewals.len() < STREAM_RENEWALS_MAX
                        && budget.is_some_and(|it| !it.is_used_up()))
                    && let Poll::Ready(Some(request)) = requests.poll_next_unpin(cx)
                {
                    let (mut share, stream) =
                        (budget.map(|it| it.overdraw(1)), Arc::clone(&stream));
                    renewals.push_back(async move {
                        let (leases, caller, logged_in) = &*stream;
                        let renewed = async {
                            leases.renew(caller, logged_in, &mut share, request?.id).await
                        };
                        (renewed.await, share)
                    });
                }
                return match renewals.poll_next_unpin(cx) {
                    // The first one has found the budget, and may take long.
                    Poll::Pending if budget.is_none() && stream.2.get().is_some() => continue,
                    Poll::Ready(None) if !requests.is_done() => Poll::Pending,
                    Poll::Ready(next) => Poll::Ready(next.map(|(renewed, _share)| renewed)),
                    Poll::Pending => Poll::Pending,
                };
            }
        })
    }

    pub(crate) async fn lease_time_to_live(
        &self,
        caller: &Caller,
        LeaseTimeToLiveRequest { id, keys }: LeaseTimeToLiveRequest,
    ) -> Result<LeaseTimeToLiveResponse, Error> {
        self.freshness.prepare_read(false).await?;
        self.auth.permit(caller, |_| Ok(())).await?;
        let mut response = LeaseTimeToLiveResponse {
            header: self.replica.header(),
            id,
            ttl: -1,
            ..Default::default()
        };
        let granted = self.reader.tables(|tables| tables.leases.get(id).map(|lease| lease.ttl));
        let Some(granted_ttl) = granted else { return Ok(response) };
        let mut room = Room::of(caller);
        if keys {
            let read =
                || self.replica.read(ReadKind::Range, move |reader, _| reader.attached_keys(id));
            let bytes =
                |keys: &Vec<Bytes>| keys.iter().map(|it| size_of::<Bytes>() + it.len()).sum();
            response.keys = room.read(read, bytes).await?;
            let all = &response.keys;
            self.auth
                .permit(caller, |it| {
                    all.iter().try_for_each(|key| it.permit_read(key, &Default::default()))
                })
                .await?;
        }
        let times = self.timer.times_of(Question::TimeLeft, &[id]).await?;
        match times.first().and_then(|time| time.seconds) {
            Some(ttl) => (response.ttl, response.granted_ttl) = (ttl, granted_ttl),
            None => response.keys.clear(),
        }
        Ok(response)
    }

    pub(crate) async fn lease_leases(
        &self,
        caller: &Caller,
        _: Empty,
    ) -> Result<LeaseLeasesResponse, Error> {
        self.freshness.prepare_read(false).await?;
        self.auth.permit(caller, |_| Ok(())).await?;
        let count = self.reader.tables(|tables| tables.leases.len());
        let mut room = Room::of(caller);
        room.wait(count * LISTED_LEASE_BYTES).await;
        let leases = self.reader.tables(|tables| {
            tables.leases.granted_from(0).map(|lease| LeaseStatus { id: lease.id }).collect()
        });
        Ok(LeaseLeasesResponse { header: self.replica.header(), leases })
    }

    async fn renew(
        &self,
        caller: &Caller,
        logged_in: &OnceLock<(Caller, Arc<Budget>)>,
        share: &mut Option<Share>,
        id: i64,
    ) -> Result<LeaseKeepAliveResponse, Error> {
        self.upgrade.prepare_store().await?;
        let caller = logged_in.get().map_or(caller, |(caller, _)| caller);
        let authorized = self.auth.permit(caller, Grants::permit_holding_leases).await?;
        let (_, budget) = logged_in.get_or_init(|| {
            let identity = caller.identity(authorized.account.as_ref());
            (caller.logged_in(&authorized), self.timer.keep_alives.of(&identity))
        });
        share.get_or_insert_with(|| budget.overdraw(1));
        if budget.used() > Budget::max(budget).saturating_add(EXCESS_RENEWALS_MAX) {
            // With another code, clients would give the lease up.
            return Err(Error::unavailable(&Error::TOO_MANY_REQUESTS));
        }
        let granted_at = || self.reader.tables(|it| Some(it.leases.get(id)?.granted_at));
        if !authorized.grants.has_all_keys() && granted_at().is_none() {
            // The leader checks no rights, and this node may lack the keys of the lease. A longer wait would cost
            // the holder its lease.
            let _ =
                timeout(self.replica.election_timeout(), self.freshness.prepare_read(false)).await;
        }
        self.auth.permit_lease(&authorized.grants, id).await?;
        // The lease has not ended at this revision, if it is renewed.
        let header = self.replica.header();
        let time = self.timer.renewals.renew(id, granted_at()).await?;
        if time.is_expired {
            // The holder learns of the end only once the keys are gone.
            self.readiness.read_barrier().await?;
            if let Some(granted_at) = granted_at() {
                self.until_ended(granted_at).await?;
            }
        }
        Ok(LeaseKeepAliveResponse { header, id, ttl: time.seconds.unwrap_or(0) })
    }

    async fn until_ended(&self, granted_at: u64) -> Result<(), Error> {
        let ended = self
            .replica
            .until(|reader| reader.tables(|it| it.leases.granted_at(granted_at).is_none()));
        timeout(ENDING_TIME_MAX, ended).await.map_err(|_| Error::TIMED_OUT)?;
        // Its last keys are readable until the flush.
        self.readiness.read_barrier().await
    }
}

/// A positive id.
fn random_id() -> Result<i64, Error> {
    let random =
        generate(&SystemRandom::new()).map_err(|_| Error::unavailable(&"no random numbers"))?;
    Ok((i64::from_be_bytes(random.expose()) & i64::MAX).max(1))
}
