//! The service KV.

use std::fmt;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use prost::Message;
use raft_server_port::timing;
use raft_server_protocol::commands::SessionSerial;
use raft_server_store::access::Grants;
use raft_server_store::etcd_types::etcd::request_op::Request;
use raft_server_store::etcd_types::etcd::{
    CompactionRequest, DeleteRangeRequest, DeleteRangeResponse, HeaderResponse, KeyValue,
    PutRequest, PutResponse, RangeRequest, RangeResponse, TxnRequest, TxnResponse,
};
use raft_server_store::etcd_types::store::Output;
use raft_server_store::etcd_types::store::command::Op;
use raft_server_store::etcd_types::store::output::Outcome;
use raft_server_store::etcd_types::{Code, Error, check_key, check_put, check_range, check_txn};
use raft_server_store::{
    CallError, CommandReads, KvReader, MemoryBounds, RangeRest, Version6, Work,
};
use tokio::time::{sleep, timeout};

use super::auth::caller::{Authorized, Caller};
use super::base::Base;
use super::gate::candidate::Candidate;
use super::layers::built_on;
use super::proposer::operations::other_outcome;
use super::read_threads::{ReadKind, Turn};
use super::room::Room;

/// How long a physical compaction waits for the sweep of this node, and how often it looks.
const SWEEP_TIME_MAX: Duration = Duration::from_secs(600);
const SWEEP_INTERVAL: Duration = Duration::from_millis(10);
/// Meanwhile, a range ends if its client takes no part for so long.
const STALL_TIME_MAX: Duration = Duration::from_secs(5);
/// The memory of a read-only transaction that is read before it has room.
const SHORT_TXN: MemoryBounds = MemoryBounds { output_bytes_max: 1 << 20, work_bytes_max: 1 << 20 };

/// Reads and writes keys.
pub(crate) struct Keys {
    pub(super) base: Base,
}
built_on!(Keys.base: Base);

/// The keys of a range that its response does not contain yet. Their revision is not removed while this exists,
/// unless the client stalls during a physical compaction or a defragmentation.
pub struct RangeParts {
    keys: Arc<Keys>,
    rest: Option<RangeRest>,
    bytes: usize,
    /// The length of the last part. It keeps as much room while it reads the next one.
    part_bytes: usize,
    room: Room,
    /// Who reads which keys: the right may be revoked between two parts.
    reader: (Caller, Authorized),
    range: (Bytes, Bytes),
}

impl Keys {
    pub(crate) async fn range(
        self: &Arc<Self>,
        caller: &Caller,
        request: RangeRequest,
    ) -> Result<(RangeResponse, Option<RangeParts>), Error> {
        timing::note_key(&request.key);
        check_range(&request)?;
        caller.note_read(&request.key);
        self.freshness.prepare_read_of_keys(request.serializable).await?;
        let may_read = |grants: &Grants| grants.permit_read(&request.key, &request.range_end);
        let authorized = self.auth.permit(caller, may_read).await?;
        let mut room = Room::in_class(caller, caller.range_class());
        let in_memory = self.reader.etcd_range_in_memory(&request).map_err(CallError::from)?;
        let (mut response, rest) = match in_memory.filter(|it| room.keep(it.encoded_len())) {
            Some(response) => (response, None),
            None => {
                // The future is large, and most reads do not need it.
                let read = Box::pin(self.range_on_disk(&request, &mut room)).await?;
                // It may have waited until after a revocation.
                may_read(&self.auth.authorize_again(caller, &authorized)?.grants)?;
                read
            }
        };
        self.replica.count_read();
        response.header = self.replica.header_at(response.header.unwrap_or_default().revision);
        let parts = |mut rest: RangeRest| {
            rest.pause();
            room.keep(rest.kept_bytes());
            RangeParts {
                keys: Arc::clone(self),
                bytes: rest.bytes(),
                part_bytes: response.encoded_len(),
                rest: Some(rest),
                room,
                reader: (caller.clone(), authorized),
                range: (request.key.clone(), request.range_end.clone()),
            }
        };
        let parts = rest.map(parts);
        Ok((response, parts))
    }

    pub(crate) async fn put(
        &self,
        caller: &Caller,
        request: PutRequest,
    ) -> Result<PutResponse, Error> {
        timing::note_key(&request.key);
        check_put(&request)?;
        let Output { revision, outcome } = self.gate.execute(caller, Op::Put(request)).await?;
        let Some(Outcome::Put(put)) = outcome else { return Err(other_outcome()) };
        Ok(PutResponse { header: self.replica.header_at(revision), ..put })
    }

    /// Sets a key unless the session has. Returns the output of [`Version4::InSession`], or `None`, without an
    /// effect, if a member may not support that.
    ///
    /// [`Version4::InSession`]: raft_server_store::Version4::InSession
    pub(crate) async fn put_in(
        &self,
        session: SessionSerial,
        caller: &Caller,
        request: PutRequest,
    ) -> Result<Option<Bytes>, Error> {
        timing::note_key(&request.key);
        check_put(&request)?;
        let op = Op::Put(request);
        let mut passed = self.gate.pass_gate(Candidate::Etcd(caller, &op)).await?;
        if !self.versions.all_support_version4() {
            return Ok(None);
        }
        let owner = Version6::owner_named(caller.grants().certificate().unwrap_or_default());
        self.proposer.propose_in((session, owner), passed.take_account(), op).await.map(Some)
    }

    pub(crate) async fn delete_range(
        &self,
        caller: &Caller,
        request: DeleteRangeRequest,
    ) -> Result<DeleteRangeResponse, Error> {
        timing::note_key(&request.key);
        check_key(&request.key)?;
        let Output { revision, outcome } =
            self.gate.execute(caller, Op::DeleteRange(request)).await?;
        let Some(Outcome::DeleteRange(delete)) = outcome else { return Err(other_outcome()) };
        Ok(DeleteRangeResponse { header: self.replica.header_at(revision), ..delete })
    }

    pub(crate) async fn txn(
        &self,
        caller: &Caller,
        request: TxnRequest,
    ) -> Result<TxnResponse, Error> {
        request.compare.iter().take(1).for_each(|compare| timing::note_key(&compare.key));
        check_txn(&request, self.replica.options().txn_operations_max)?;
        if !request.ops().all(|op| matches!(op, Request::RequestRange(_))) {
            let Output { revision, outcome } = self.gate.execute(caller, Op::Txn(request)).await?;
            let Some(Outcome::Txn(txn)) = outcome else { return Err(other_outcome()) };
            return Ok(TxnResponse { header: self.replica.header_at(revision), ..txn });
        }
        // The future is large, and most transactions write.
        Box::pin(self.read_only_txn(caller, request)).await
    }

    async fn read_only_txn(
        &self,
        caller: &Caller,
        request: TxnRequest,
    ) -> Result<TxnResponse, Error> {
        let is_serializable = request.ops().next().is_some()
            && request.ops().all(|op| matches!(op, Request::RequestRange(it) if it.serializable));
        self.freshness.prepare_read_of_keys(is_serializable).await?;
        let mut room = Room::of(caller);
        let read = async {
            let bytes_of = |it: &Option<TxnResponse>| it.as_ref().map_or(0, Message::encoded_len);
            match room.read(|| self.short_txn(request.clone()), bytes_of).await? {
                Some(response) => Ok(response),
                None => self.long_txn(request.clone(), &mut room).await,
            }
        };
        let txn =
            self.auth.read_if_permitted(caller, |grants| grants.permit_txn(&request), read).await?;
        self.replica.count_read();
        Ok(TxnResponse {
            header: self.replica.header_at(txn.header.unwrap_or_default().revision),
            ..txn
        })
    }

    /// `None` if a read-only transaction takes long or much memory. It has no turns, and many such threads run at a time.
    async fn short_txn(&self, request: TxnRequest) -> Result<Option<TxnResponse>, Error> {
        let read = move |reader: &KvReader, waiting: &_| {
            let (reads, work) = (CommandReads::of_txn(&request), Work::of_short_range(waiting));
            if reads.has_ranges() && reader.output_bytes(&reads, &work).is_err() {
                return Ok(None);
            }
            match reader.read_only_txn(&request, SHORT_TXN) {
                Err(CallError::Refused(error)) if error.code() == Code::ResourceExhausted => {
                    Ok(None)
                }
                read => read.map(Some),
            }
        };
        self.replica.read(ReadKind::Range, read).await
    }

    /// Waits for the room of its response before it builds that.
    async fn long_txn(&self, request: TxnRequest, room: &mut Room) -> Result<TxnResponse, Error> {
        let (reads, bounds) = (CommandReads::of_txn(&request), self.reader.memory_bounds());
        let estimate = move |reader: &KvReader, waiting: &_| {
            let bytes = reader.output_bytes(&reads, &Work::of_version3(waiting));
            Ok::<_, CallError>(bytes.unwrap_or(bounds.output_bytes_max))
        };
        let bytes = self.replica.read(ReadKind::LongRange, estimate).await?;
        room.wait(usize::try_from(bytes).unwrap_or(usize::MAX)).await;
        let read = move |reader: &KvReader, _: &_| reader.read_only_txn(&request, bounds);
        let response = self.replica.read(ReadKind::LongRange, read).await?;
        room.keep(response.encoded_len());
        Ok(response)
    }

    pub(crate) async fn compact(
        &self,
        caller: &Caller,
        request: CompactionRequest,
    ) -> Result<HeaderResponse, Error> {
        let output = self.gate.execute(caller, Op::Compact(request)).await?;
        let swept = async {
            while request.physical && self.reader.swept_revision().field() < request.revision {
                sleep(SWEEP_INTERVAL).await;
            }
        };
        until_swept(&self.reader, swept).await?;
        Ok(HeaderResponse { header: self.replica.header_at(output.revision) })
    }

    /// What it has read counts for the budgets after each turn. Without room it begins again once there is some.
    async fn range_on_disk(
        &self,
        request: &RangeRequest,
        room: &mut Room,
    ) -> Result<(RangeResponse, Option<RangeRest>), Error> {
        let threads = &self.threads;
        let first = if request.range_end.is_empty() { Turn::Key } else { Turn::First };
        let first_turn = || {
            let request = request.clone();
            threads
                .turn(first, |reader, work| reader.begin_range(request)?.turn(work))
                .map(|it| threads.ended(it))
        };
        let (mut turn, mut bytes) = (first_turn().await?, 0);
        loop {
            let has_room = match &mut turn {
                ControlFlow::Break((first, rest)) => {
                    if let Some(rest) = rest {
                        room.turn_into_stream();
                        if room.is_scarce() {
                            rest.take_back(&mut first.kvs);
                        }
                    }
                    bytes = first.encoded_len() + rest.as_ref().map_or(0, RangeRest::kept_bytes);
                    room.keep(bytes)
                }
                // After a new beginning it keeps the room that it has waited for.
                ControlFlow::Continue(read) => {
                    bytes = bytes.max(read.kept_bytes());
                    if read.is_sorted() { room.grow(bytes) } else { room.keep(bytes) }
                }
            };
            if !has_room {
                drop(turn);
                room.wait(bytes).await;
                turn = first_turn().await?;
                continue;
            }
            turn = match turn {
                ControlFlow::Break(ended) => return Ok(ended),
                ControlFlow::Continue(read) => {
                    threads.ended(threads.turn(Turn::Further, |_, work| read.turn(work)).await)?
                }
            };
        }
    }
}

/// Waits for a sweep that a client has asked for. Stalled readers of compacted revisions would hold it up, and are ended.
pub(super) async fn until_swept(
    reader: &KvReader,
    swept: impl Future<Output = ()>,
) -> Result<(), Error> {
    let end_stalled_ranges = async {
        let mut since = 0;
        loop {
            since = reader.end_stalled_ranges(since);
            sleep(STALL_TIME_MAX).await;
        }
    };
    tokio::select! {
        biased;
        swept = timeout(SWEEP_TIME_MAX, swept) => swept.map_err(|_| Error::TIMED_OUT),
        never = end_stalled_ranges => never,
    }
}

impl RangeParts {
    /// The length of all parts as fields of the response.
    #[must_use]
    pub const fn bytes(&self) -> usize {
        self.bytes
    }

    /// Whether the last keys were returned.
    pub(crate) const fn has_ended(&self) -> bool {
        self.rest.is_none()
    }

    /// The next keys; `None` after the last ones.
    pub async fn next(&mut self) -> Result<Option<Vec<KeyValue>>, Error> {
        while let Some(mut rest) = self.rest.take() {
            // It does not wait: a sorted range holds room, and others may wait for that.
            self.room.keep(rest.kept_bytes() + self.part_bytes);
            rest.set_short_parts(self.room.is_scarce());
            let read = self.keys.threads.turn(Turn::First, move |_, work| {
                rest.resume()?;
                let kvs = rest.next_part(work)?;
                rest.pause();
                Ok::<_, CallError>((kvs, rest))
            });
            let (kvs, rest) = self.keys.threads.ended(read.await)?;
            let ((caller, authorized), (key, range_end)) = (&self.reader, &self.range);
            self.keys
                .auth
                .authorize_again(caller, authorized)?
                .grants
                .permit_read(key, range_end)?;
            self.room.keep(rest.kept_bytes());
            self.rest = Some(rest).filter(|rest| !rest.has_ended());
            if !kvs.is_empty() {
                self.part_bytes = kvs.iter().map(Message::encoded_len).sum();
                return Ok(Some(kvs));
            }
        }
        Ok(None)
    }
}

impl fmt::Debug for RangeParts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RangeParts").field("bytes", &self.bytes).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each call allocates its future, and copies parts of it. So rare steps are in boxes.
    #[test]
    fn futures_of_frequent_calls_are_small() {
        fn bytes<A, B, C, F>(_: impl FnOnce(A, B, C) -> F) -> usize {
            size_of::<F>()
        }
        let sizes = [bytes(Keys::range), bytes(Keys::put), bytes(Keys::txn)];
        assert!(sizes.iter().all(|bytes| *bytes < 2 << 10), "{sizes:?}");
    }
}
