//! Ranges that take longer than the timeout of a call: reads that continue, and deletions in steps.

use bytes::Bytes;
use futures_util::future::join_all;
use raft_server_protocol::commands::{
    DeleteRange, Deleted, KeyRange, KeyValue, Op, Outcome, Output, Projection, RangeRequest,
    RangeResult, Revision, StoreRefusal, Txn, TxnOp, TxnOpResult,
};
use raft_server_protocol::wire::Consistency;
use tokio::time::{Instant, sleep};

use crate::error::Error;
use crate::handle::{Client, Read, Revisioned};
use crate::outputs::mismatch;
use crate::pages::{RESTARTS_MAX, append, may_restart, next_page};

/// Keys that one command of a deletion in steps deletes.
const KEYS_PER_COMMAND: usize = 100;
/// Keys that are read at a time; concurrent commands delete them.
const KEYS_PER_PAGE: u64 = 800;

impl Client {
    /// Reads a range whose end may be far: a node interrupts it from time to time, and the next request continues
    /// there. `on_progress` receives how far it is. The timeout holds for the time without progress.
    ///
    /// The whole range is read at one revision, that of the request or else the newest, which the result names.
    /// Without a limit the result has all keys.
    ///
    /// # Errors
    /// As [`Client::range`], and [`Error::Refused`] if the revision is compacted meanwhile. Without a revision in
    /// the request it begins again then, at the newest one, a few times.
    pub async fn long_range(
        &self,
        request: RangeRequest,
        consistency: Consistency,
        mut on_progress: impl FnMut(&str),
    ) -> Result<Read<RangeResult>, Error> {
        for _ in 0..RESTARTS_MAX {
            match self.long_range_once(request.clone(), consistency, &mut on_progress).await {
                Err(error) if may_restart(&request, &error) => {
                    on_progress(&format!("{error}: the read begins again at the newest revision"));
                }
                ended => return ended,
            }
        }
        self.long_range_once(request, consistency, &mut on_progress).await
    }

    async fn long_range_once(
        &self,
        mut request: RangeRequest,
        consistency: Consistency,
        on_progress: &mut impl FnMut(&str),
    ) -> Result<Read<RangeResult>, Error> {
        let newest = match request.revision {
            Some(_) => None,
            None => Some(self.newest_revision(consistency).await?),
        };
        request.revision = request.revision.or(newest);
        let mut read = self.page_in_turns(&request, consistency, on_progress).await?;
        while let Some(next) = next_page(&request, read.revision, &read.value) {
            let page = self.page_in_turns(&next, consistency, on_progress).await?;
            append(&mut read.value, page.value)?;
        }
        Ok(Read { revision: newest.unwrap_or(read.revision), ..read })
    }

    async fn page_in_turns(
        &self,
        request: &RangeRequest,
        consistency: Consistency,
        on_progress: &mut impl FnMut(&str),
    ) -> Result<Read<RangeResult>, Error> {
        let mut last = String::new();
        let mut deadline = self.caller.deadline();
        loop {
            match self.range_turn(request.clone(), consistency).await {
                Err(Error::Busy { reason, retry_after }) => {
                    if reason != last {
                        on_progress(&reason);
                        last = reason;
                        deadline = self.caller.deadline();
                    } else if Instant::now() + retry_after >= deadline {
                        return Err(Error::Busy { reason, retry_after });
                    }
                    sleep(retry_after).await;
                }
                ended => return ended,
            }
        }
    }

    /// Deletes a range of any size in steps, while others read and write. Each step is atomic and passed to
    /// `on_step`; the whole is not. Every key that exists when it begins is deleted, also if it is written again
    /// before its step; keys that are new meanwhile may remain. After an error the steps so far have taken effect,
    /// and a repetition continues.
    ///
    /// # Errors
    /// See [`Error`] for what each variant states about the outcome of the last steps.
    pub async fn delete_in_steps(
        &self,
        delete: DeleteRange,
        mut on_step: impl FnMut(Revisioned<Deleted>),
    ) -> Result<(), Error> {
        let mut revision = None;
        let mut rest = delete.range;
        loop {
            let at = match revision {
                Some(revision) => revision,
                None => self.newest_revision(Consistency::Linearizable).await?,
            };
            revision = Some(at);
            let request = RangeRequest {
                range: rest.clone(),
                revision,
                limit: Some(KEYS_PER_PAGE),
                projection: Projection::KeysOnly,
            };
            let page = match self.long_range(request, Consistency::Linearizable, |_| {}).await {
                Ok(read) => read.value,
                Err(Error::Refused(StoreRefusal::Compacted { .. })) => {
                    revision = None;
                    continue;
                }
                Err(error) => return Err(error),
            };
            let parts = page.kvs.chunks(KEYS_PER_COMMAND);
            let steps = join_all(parts.map(|keys| self.delete_keys(keys, delete.prev_kv))).await;
            let mut result = Ok(());
            for (deleted, ended) in steps {
                deleted.into_iter().for_each(&mut on_step);
                result = result.and(ended);
            }
            result?;
            match page.kvs.last() {
                Some(last) if page.more => rest = rest.after(&last.key),
                Some(_) | None => return Ok(()),
            }
        }
    }

    /// Deletes keys with one command, or with several if their values are too large for its output. Returns what
    /// was deleted before an error as well.
    async fn delete_keys(
        &self,
        keys: &[KeyValue],
        prev_kv: bool,
    ) -> (Vec<Revisioned<Deleted>>, Result<(), Error>) {
        let mut steps = Vec::new();
        let mut parts = vec![keys];
        while let Some(part) = parts.pop() {
            match self.command(deletion(part, prev_kv)).await.and_then(deleted) {
                Ok(step) => steps.push(step),
                Err(Error::Refused(StoreRefusal::TooLarge { .. })) if part.len() > 1 => {
                    let (first, second) = part.split_at(part.len() / 2);
                    parts.extend([second, first]);
                }
                Err(error) => return (steps, Err(error)),
            }
        }
        (steps, Ok(()))
    }

    async fn newest_revision(&self, consistency: Consistency) -> Result<Revision, Error> {
        let any = KeyRange::Key(Bytes::from_static(b"\0"));
        let request = RangeRequest { projection: Projection::KeysOnly, ..RangeRequest::new(any) };
        Ok(self.range(request, consistency).await?.revision)
    }
}

/// A transaction that deletes keys by their names: a range would also visit what is deleted between them.
fn deletion(keys: &[KeyValue], prev_kv: bool) -> Op {
    let delete = |kv: &KeyValue| {
        TxnOp::DeleteRange(DeleteRange { range: KeyRange::Key(kv.key.clone()), prev_kv })
    };
    Op::Txn(Txn { compare: vec![], then: keys.iter().map(delete).collect(), otherwise: vec![] })
}

fn deleted(output: Output) -> Result<Revisioned<Deleted>, Error> {
    let Output { revision, outcome: Outcome::Txn(result) } = output else {
        return Err(mismatch(output.outcome));
    };
    let mut all = Deleted::default();
    for result in result.results {
        if let TxnOpResult::DeleteRange(deleted) = result {
            all.count += deleted.count;
            all.prev_kvs.extend(deleted.prev_kvs);
        }
    }
    Ok(Revisioned { revision, value: all })
}
