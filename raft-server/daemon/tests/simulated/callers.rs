//! Callers of a client, each with one call at a time.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use raft_core::Prng;
use raft_server_client::{Client, Error, Retry, Revisioned};
use raft_server_protocol::commands::{
    Command, Compare, Expected, Op, Put, Relation, Revision, SessionId, SessionSerial, Txn, TxnOp,
};
use raft_server_protocol::wire::RequestBody;
use raft_testkit::history::{History, Operation, Seen};
use raft_testkit::node_swarm::Shared;

use super::coverage::Coverage;
use super::effects::{Observation, Observations, number_in};
use super::nodes::Nodes;
use super::requests::{hot_key, put_at_a_limit};
use super::virtual_time::pass;

/// The pause between two calls is below this, in milliseconds.
const PAUSE_MILLIS: u64 = 200;

/// What the callers of a run share.
pub(super) struct Run {
    pub(super) shared: Arc<Shared>,
    pub(super) history: History,
    pub(super) observations: Observations,
    pub(super) coverage: Coverage,
    pub(super) nodes: Arc<Nodes>,
}

/// One caller.
pub(super) struct Caller {
    pub(super) run: Arc<Run>,
    pub(super) client: Client,
    retry: Retry,
    /// The last number that it wrote. Other callers write other numbers.
    last: u64,
    /// The newest revision that it knows.
    pub(super) newest: Revision,
    pub(super) prng: Prng,
}

impl Caller {
    pub(super) fn new(
        run: Arc<Run>,
        (client, retry): (Client, Retry),
        number: u64,
        prng: Prng,
    ) -> Self {
        Self { run, client, retry, last: number << 32, newest: Revision::ZERO, prng }
    }

    /// Writes and reads until the faults have ended, and then until one more write has succeeded.
    pub(super) async fn run(mut self) {
        while !self.run.shared.faults_ended() {
            self.pause().await;
            match self.prng.below(20) {
                0..4 => {
                    let key = hot_key(&mut self.prng);
                    self.read(&key).await;
                }
                4..7 => {
                    let put = self.next_put();
                    self.put(put).await;
                }
                7..12 => self.replace().await,
                12 => {
                    self.last += 1;
                    let put = put_at_a_limit(&mut self.prng, self.last);
                    self.put(put).await;
                }
                _ => self.call_any().await,
            }
        }
        loop {
            let put = self.next_put();
            if self.put(Put { key: "after the faults".into(), ..put }).await {
                return;
            }
            self.pause().await;
        }
    }

    pub(super) async fn pause(&mut self) {
        pass(Duration::from_millis(self.prng.below(PAUSE_MILLIS))).await;
    }

    /// Counts a command that the client sends.
    pub(super) fn count_command(&self, op: &Op) {
        let session = match self.retry {
            Retry::WhenSafe => None,
            Retry::ExactlyOnce => Some(SessionSerial { session: SessionId(0), serial: 0 }),
        };
        let command = Command { session, op: op.clone() };
        self.run.coverage.request(&RequestBody::Command(command));
    }

    /// Awaits a call that returns the revision of the store, and adds it to the history.
    pub(super) async fn at_revision<T>(
        &mut self,
        call: impl Future<Output = Result<T, Error>>,
        revision_of: impl FnOnce(&T) -> Revision,
    ) -> Result<T, Error> {
        let id = self.run.history.begin(Operation::Length, self.run.shared.elapsed());
        let result = call.await;
        let seen = match &result {
            Ok(value) => {
                self.newest = revision_of(value);
                Seen::Done(self.newest.get())
            }
            Err(_) => Seen::Refused,
        };
        self.run.history.end(id, seen, self.run.shared.elapsed());
        result
    }

    /// Returns the number at a key and the revision that wrote it, if the read succeeds.
    async fn read(&mut self, key: &Bytes) -> Option<(Option<u64>, Revision)> {
        let call = self.client.clone();
        let read = self.at_revision(call.get(key.clone()), |read| read.revision).await;
        let Revisioned { revision, value } = read.ok()?;
        self.run.shared.count(|count| count.reads += 1);
        let versions = match value.as_ref().map_or(0, |kv| kv.version) {
            0..=1 => "1",
            2..=8 => "some",
            _ => "more than are stepped over",
        };
        self.run.coverage.add("range: versions of a key", versions);
        let number = value.as_ref().and_then(|kv| number_in(&kv.value));
        let key = key.clone();
        let observation = Observation::Number { key, revision, number, is_equal: true };
        self.run.observations.add(observation);
        Some((number, value.map_or(Revision::ZERO, |kv| kv.mod_revision)))
    }

    /// Returns whether the write succeeded.
    async fn put(&mut self, put: Put) -> bool {
        self.count_command(&Op::Put(put.clone()));
        if number_in(&put.value).is_none() {
            let call = self.client.clone();
            return self.at_revision(call.put(put), |put| put.revision).await.is_ok();
        }
        let id = self.run.history.begin(Operation::Append(self.last), self.run.shared.elapsed());
        let result = self.client.put(put).await;
        let seen = match &result {
            Ok(Revisioned { revision, .. }) => Seen::Done(revision.0),
            Err(error) => self.seen_in(error),
        };
        self.run.history.end(id, seen, self.run.shared.elapsed());
        self.count(seen);
        result.is_ok()
    }

    /// Writes a key unless it has changed since it was read.
    async fn replace(&mut self) {
        let key = hot_key(&mut self.prng);
        let Some((number, modified)) = self.read(&key).await else { return };
        let put = Put { key: key.clone(), ..self.next_put() };
        let expected = Expected::ModRevision(modified);
        let compare = Compare { key: key.clone(), relation: Relation::Equal, expected };
        let txn =
            Txn { compare: vec![compare], then: vec![TxnOp::Put(put)], otherwise: Vec::new() };
        self.count_command(&Op::Txn(txn.clone()));
        let (history, begun) = (&self.run.history, self.run.shared.elapsed());
        let id = history.begin(Operation::Append(self.last), begun);
        let observe = |revision, is_equal| {
            let key = key.clone();
            self.run.observations.add(Observation::Number { key, revision, number, is_equal });
        };
        let seen = match self.client.txn(txn).await {
            Ok(Revisioned { revision, value }) if value.succeeded => {
                observe(Revision(revision.0 - 1), true);
                Seen::Done(revision.0)
            }
            Ok(Revisioned { revision, .. }) => {
                let length = history.begin(Operation::Length, begun);
                history.end(length, Seen::Done(revision.0), self.run.shared.elapsed());
                Seen::Refused
            }
            Err(error) => self.seen_in(&error),
        };
        history.end(id, seen, self.run.shared.elapsed());
        self.count(seen);
    }

    fn next_put(&mut self) -> Put {
        self.last += 1;
        let key = hot_key(&mut self.prng);
        Put { key, value: self.last.to_string().into(), prev_kv: self.prng.one_in(4) }
    }

    /// What an error states about the outcome of the last write.
    fn seen_in(&self, error: &Error) -> Seen {
        self.run.shared.log(format_args!("write {}: {error}", self.last));
        match error {
            Error::Unknown { .. } | Error::Failed { .. } | Error::OutputNotKept => Seen::Unknown,
            _ => Seen::Refused,
        }
    }

    fn count(&self, seen: Seen) {
        self.run.shared.count(|count| match seen {
            Seen::Done(_) => count.writes += 1,
            Seen::Refused => count.refused_writes += 1,
            Seen::Unknown => count.unknown_writes += 1,
        });
    }
}
