//! Steps through the native protocol.

use raft_server_client::{Client, Error, Revisioned};
use raft_server_protocol::commands::{KeyValue, StoreRefusal, TxnOpResult, TxnResult};
use raft_server_protocol::wire::{Consistency, LeaseId, WatchRequest};
use tokio::time::timeout;

use super::steps::{Outcome, Refusal, Step, UNKNOWN_LEASE};
use super::{SILENCE, TTL};

pub(super) async fn take(client: &Client, step: &Step, lease: &mut LeaseId) -> Outcome {
    Outcome::Refused(match (call(client, step, lease).await, step) {
        (Ok(outcome), _) => return outcome,
        (Err(Error::Refused(StoreRefusal::Compacted { compact_revision })), Step::Watch(_)) => {
            Refusal::WatchCompacted(compact_revision)
        }
        (Err(Error::Refused(StoreRefusal::Compacted { .. })), _) => Refusal::Compacted,
        (Err(Error::Refused(StoreRefusal::FutureRevision { .. })), _) => Refusal::FutureRevision,
        (Err(Error::NoSuchLease(_)), _) => Refusal::NoSuchLease,
        (Err(error), _) => panic!("{step:?}: {error}"),
    })
}

async fn call(client: &Client, step: &Step, lease: &mut LeaseId) -> Result<Outcome, Error> {
    Ok(match step {
        Step::Put(put) => of_put(client.put(put.clone()).await?),
        Step::PutWithLease(put) => of_put(client.put_with_lease(put.clone(), *lease).await?),
        Step::PutWithUnknownLease(put) => {
            of_put(client.put_with_lease(put.clone(), UNKNOWN_LEASE).await?)
        }
        Step::Delete(delete) => {
            let Revisioned { revision, value } = client.delete(delete.clone()).await?;
            Outcome::plain(revision, Some(TxnOpResult::DeleteRange(value)))
        }
        Step::Range(request) => {
            let read = client.range(request.clone(), Consistency::Linearizable).await?;
            Outcome::plain(read.revision, Some(TxnOpResult::Range(read.value)))
        }
        Step::Txn(txn) => {
            let Revisioned { revision, value: TxnResult { succeeded, results } } =
                client.txn(txn.clone()).await?;
            Outcome::Done { revision, succeeded, results }
        }
        Step::Compact(revision) => Outcome::plain(client.compact(*revision).await?, None),
        Step::ReplaceLease => {
            client.revoke(*lease).await?;
            *lease = client.grant(TTL).await?.id;
            Outcome::plain(client.get("a".into()).await?.revision, None)
        }
        Step::Watch(request) => past_events(client, request).await?,
    })
}

fn of_put(put: Revisioned<Option<KeyValue>>) -> Outcome {
    Outcome::plain(put.revision, Some(TxnOpResult::Put { prev_kv: put.value }))
}

async fn past_events(client: &Client, request: &WatchRequest) -> Result<Outcome, Error> {
    let (mut watch, mut events) = (client.watch(request.clone()).await?, Vec::new());
    while let Ok(next) = timeout(SILENCE, watch.next()).await {
        events.extend(next?);
    }
    Ok(Outcome::Events(events))
}
