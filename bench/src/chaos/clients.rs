//! Clients that write and read a few keys, each with one request at a time.

use std::sync::Arc;
use std::time::Duration;

use anyhow::bail;
use bench_kit::Traffic;
use bytes::Bytes;
use fastrand::Rng;
use raft_server::kv::client::{Client, Error, Revisioned};
use raft_server::kv::state_machine::{
    Compare, Expected, KeyRange, KeyValue, Put, RangeRequest, Relation, Revision, Txn, TxnOp,
    TxnOpResult, TxnResult,
};
use raft_server::service::TypedClient;
use tokio::sync::Mutex;

use crate::record::{CallNumber, Outcome, Recorder, Request};
use crate::registers::Registers;

/// Few, so that each of them is written often and by all clients.
const KEYS: usize = 12;
/// The longest pause between two requests of a client, in microseconds.
const PAUSE_MICROS_MAX: u64 = 30_000;

/// A client whose calls are recorded.
#[derive(Clone, Debug)]
pub(crate) struct RecordedClient {
    pub(crate) client: Client,
    /// Whether the nodes run [`Registers`], and not the key-value server.
    pub(crate) is_typed: bool,
    pub(crate) recorder: Arc<Recorder>,
}

/// A client that chooses its requests at random.
struct RandomClient {
    client: RecordedClient,
    rng: Rng,
    /// The revision that changed each key last, as far as this client knows.
    known: [Revision; KEYS],
}

/// Lets the clients send random requests until they are stopped.
pub(crate) fn workload(clients: Vec<RecordedClient>, rng: &mut Rng) -> anyhow::Result<Traffic> {
    let random = |client| RandomClient { client, rng: rng.fork(), known: [Revision::ZERO; KEYS] };
    let clients: Vec<Arc<Mutex<RandomClient>>> =
        clients.into_iter().map(random).map(Mutex::new).map(Arc::new).collect();
    Traffic::start(
        &clients,
        clients.len(),
        |client, _| async move { client.lock().await.send().await },
    )
}

impl RandomClient {
    async fn send(&mut self) -> anyhow::Result<()> {
        let Self { client, rng, known } = self;
        tokio::time::sleep(Duration::from_micros(rng.u64(0..PAUSE_MICROS_MAX))).await;
        let place = rng.usize(0..KEYS);
        let request = match rng.u8(0..10) {
            0..4 => Request::Put,
            4..7 => Request::PutIf(known[place]),
            _ => Request::Get,
        };
        match client.call(format!("key-{place}").into(), request).await? {
            Outcome::Written { at, .. } => known[place] = at,
            Outcome::Read { version, .. } => {
                known[place] = version.map_or(Revision::ZERO, |version| version.revision);
            }
            Outcome::Refused | Outcome::Unknown => {}
        }
        Ok(())
    }
}

impl RecordedClient {
    /// Sends a request and records what becomes of it. A response that no request of this kind has is an
    /// error.
    pub(crate) async fn call(&self, key: Bytes, request: Request) -> anyhow::Result<Outcome> {
        let number = self.recorder.begin(key.clone(), request);
        let put = Put { key: key.clone(), value: number.value(), prev_kv: true };
        let called = match request {
            _ if self.is_typed => self.call_typed(key, request, number).await,
            Request::Put => self.client.put(put).await.map(|Revisioned { revision, value }| {
                Outcome::Written { at: revision, before: value.map(Into::into) }
            }),
            Request::PutIf(expected) => match self.client.txn(put_if(put, expected)).await {
                Ok(Revisioned { revision, value }) => Ok(outcome_of_txn(revision, value)?),
                Err(error) => Err(error),
            },
            Request::Get => self.client.get(key).await.map(|Revisioned { revision, value }| {
                Outcome::Read { at: revision, version: value.map(Into::into) }
            }),
        };
        let may_have_effect = |error: &Error| {
            matches!(error, Error::Unknown { .. } | Error::Failed { .. } | Error::OutputNotKept)
        };
        let outcome = match called {
            Ok(outcome) => outcome,
            Err(error) if may_have_effect(&error) => Outcome::Unknown,
            // The client states that the request had no effect, which the nodes' data has to confirm.
            Err(_) => Outcome::Refused,
        };
        self.recorder.end(number, outcome);
        Ok(outcome)
    }

    pub(crate) fn typed(&self) -> TypedClient<Registers> {
        TypedClient::new(self.client.clone())
    }

    async fn call_typed(
        &self,
        key: Bytes,
        request: Request,
        number: CallNumber,
    ) -> Result<Outcome, Error> {
        if request == Request::Get {
            return Ok(self.typed().read(&Some(key.to_vec())).await?.read(&key));
        }
        self.typed().propose(&(key.into(), request, number)).await
    }
}

/// Sets a key if a revision changed it last. Otherwise reads it.
fn put_if(put: Put, expected: Revision) -> Txn {
    let key = put.key.clone();
    Txn {
        compare: vec![Compare {
            key: key.clone(),
            relation: Relation::Equal,
            expected: Expected::ModRevision(expected),
        }],
        then: vec![TxnOp::Put(put)],
        otherwise: vec![TxnOp::Range(RangeRequest::new(KeyRange::Key(key)))],
    }
}

fn outcome_of_txn(at: Revision, result: TxnResult) -> anyhow::Result<Outcome> {
    let version = |kv: Option<KeyValue>| kv.map(Into::into);
    match (result.succeeded, result.results.into_iter().next()) {
        (true, Some(TxnOpResult::Put { prev_kv })) => {
            Ok(Outcome::Written { at, before: version(prev_kv) })
        }
        (false, Some(TxnOpResult::Range(mut found))) => {
            Ok(Outcome::Read { at, version: version(found.kvs.pop()) })
        }
        (succeeded, result) => bail!("a transaction returned {succeeded} and {result:?}"),
    }
}
