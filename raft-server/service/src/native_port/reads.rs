//! Serves reads of keys.
//!
//! Linearizable reads that arrive together on a connection wait for one barrier. Those whose key is in memory are
//! then served at once. That costs a fraction of a barrier and a future for each.

use std::future::pending;
use std::time::{Duration, Instant};

use futures_util::FutureExt;
use raft_server_port::admin::{invalid, whole_millis};
use raft_server_port::timing::{Stage, enter, waited_since};
use raft_server_protocol::commands::{QueryResult, RangeRequest};
use raft_server_protocol::wire::{Consistency, Refusal, ResponseBody};
use tokio::task::coop::consume_budget;

use super::client::{ChargedResponse, Client, corrected};
use super::disk_reads::unreadable;
use super::response_size::{range_bytes_max, response_bytes};
use super::timing;

/// Linearizable reads that have all arrived before their barrier is requested.
pub(super) struct ReadGroup<'a> {
    client: &'a Client<'a>,
    reads: Vec<WaitingRead>,
    arrived: Instant,
}

/// A read of a group.
pub(super) struct WaitingRead {
    pub(super) id: u64,
    pub(super) request: RangeRequest,
    /// The size of its frame.
    pub(super) bytes: usize,
}

/// How the barrier of a group has ended.
#[derive(Clone, Debug)]
pub(super) struct PassedBarrier {
    /// When the reads began to wait.
    arrived: Instant,
    outcome: Readable,
}

/// How old the store may be, if a read has a requirement; or why it must not be read.
type Readable = Result<Option<Duration>, Refusal>;

impl<'a> ReadGroup<'a> {
    pub(super) fn new(client: &'a Client<'a>, reads: Vec<WaitingRead>) -> Self {
        Self { client, reads, arrived: Instant::now() }
    }

    pub(super) async fn pass_barrier(self) -> (Self, PassedBarrier) {
        let outcome =
            self.client.admin.wait_until_readable(Consistency::Linearizable, self.reads.len());
        let barrier = PassedBarrier { arrived: self.arrived, outcome: outcome.await };
        (self, barrier)
    }

    /// Each read with its response. One has none if it is refused, is to be reported, or has to wait again.
    pub(super) fn read_in_memory(
        mut self,
        barrier: &PassedBarrier,
    ) -> impl Iterator<Item = (WaitingRead, Option<ChargedResponse>)> + use<'a> {
        let (client, services) = (self.client, self.client.services);
        let is_reported = services.replica.reporter().is_some_and(|it| it.may_report(self.arrived));
        let mut staleness = barrier.outcome.as_ref().ok().copied().filter(|_| !is_reported);
        // The node may have applied a revocation meanwhile.
        let user = services.auth.user_of_certificate(client.grants);
        let mut respond = move |request: &RangeRequest| {
            let staleness_ms = staleness?.map(whole_millis);
            user.as_ref().map_or(client.grants, |(grants, _)| grants).permit_range(request).ok()?;
            let result = client.services.reader.range_in_memory(request).ok()??;
            let Some(response) = client.charged(result, staleness_ms) else {
                // Further values would be copied in vain, and nothing else runs on this thread meanwhile.
                staleness = None;
                return None;
            };
            services.replica.count_read();
            Some(response)
        };
        std::mem::take(&mut self.reads).into_iter().map(move |read| {
            let response = respond(&read.request);
            (read, response)
        })
    }
}

impl Drop for ReadGroup<'_> {
    /// Reports the reads whose connection has ended while they waited.
    fn drop(&mut self) {
        for read in &self.reads {
            let wait = || async {
                timing::note_range(&read.request.range);
                waited_since(Stage::ReadIndex, self.arrived);
                pending().await
            };
            self.client.timed(Some(timing::RANGE), wait).now_or_never();
        }
    }
}

impl<'a> Client<'a> {
    /// Whether the limits and the rights permit a read. Otherwise it is refused without a barrier.
    pub(super) fn may_read(&self, request: &RangeRequest) -> bool {
        let user = self.services.auth.user_of_certificate(self.grants);
        let grants = user.as_ref().map_or(self.grants, |(grants, _)| grants);
        self.limits.check_range(request).is_ok() && grants.permit_range(request).is_ok()
    }

    /// Serves a read. It passes a barrier of its own, unless it has waited for that of a group.
    pub(super) async fn range(
        &self,
        request: &RangeRequest,
        consistency: Consistency,
        barrier: Option<&PassedBarrier>,
    ) -> ChargedResponse {
        timing::note_range(&request.range);
        if let Err(exceeded) = self.limits.check_range(request) {
            return (invalid(&exceeded), None);
        }
        let readable = match barrier {
            Some(PassedBarrier { arrived, outcome }) => {
                waited_since(Stage::ReadIndex, *arrived);
                consume_budget().await;
                outcome.clone()
            }
            None => self.admin.wait_until_readable(consistency, 1).await,
        };
        let staleness_ms = match readable {
            Ok(staleness) => staleness.map(whole_millis),
            Err(refusal) => return (ResponseBody::Refused(refusal), None),
        };
        enter(Stage::Read);
        if let Some(denied) = self.denial(request) {
            return (denied, None);
        }
        // This thread also drives Raft, so it reads from memory only. That is faster than waking
        // another thread.
        match self.services.reader.range_in_memory(request) {
            Ok(Some(result)) => {
                if let Some(response) = self.charged(result, staleness_ms) {
                    return response;
                }
                // The budget is exhausted: the key is read again when there is space.
            }
            Ok(None) => {}
            Err(error) => return (ResponseBody::Refused(unreadable(&error)), None),
        }
        Box::pin(self.range_from_disk(request, staleness_ms)).await
    }

    /// The node may have applied a revocation while a read has waited.
    fn denial(&self, request: &RangeRequest) -> Option<ResponseBody> {
        let (grants, _) = self.services.auth.user_of_certificate(self.grants)?;
        grants.permit_range(request).err().map(|denied| invalid(&denied))
    }

    /// The response with this result, if the budget has space for it.
    fn charged(&self, result: QueryResult, staleness_ms: Option<u64>) -> Option<ChargedResponse> {
        let response = ResponseBody::Range { result, staleness_ms };
        self.budget.try_charge(response_bytes(&response)).ok().map(|charge| (response, charge))
    }

    async fn range_from_disk(
        &self,
        request: &RangeRequest,
        staleness_ms: Option<u64>,
    ) -> ChargedResponse {
        enter(Stage::Admit);
        let charge = self.budget.charge(range_bytes_max(request, self.limits)).await;
        enter(Stage::Read);
        let read = self.disk_reads.read(request.clone()).await;
        if let Some(denied) = self.denial(request) {
            return (denied, None);
        }
        let read = read.map(|result| ResponseBody::Range { result, staleness_ms });
        corrected(read.unwrap_or_else(ResponseBody::Refused), charge)
    }
}
