//! The contenders for a lock or an election.
//!
//! Each has the key `NAME/LEASE`, attached to its lease. The one that was created first holds the lock, or leads.
//! Clients of etcd use the same keys, so they contend with these.

use std::time::Duration;

use bytes::Bytes;
use raft_server_protocol::commands::{
    KeyRange, KeyValue, Projection, RangeRequest, Revision, StoreRefusal,
};
use raft_server_protocol::wire::{Consistency, EventKind, WatchRequest};
use tokio::time::sleep;

use crate::error::Error;
use crate::handle::{Client, Revisioned};

/// The pause before a call is repeated that no node has served.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// The leaders of an election, one after another.
#[derive(Debug)]
pub struct Observer {
    client: Client,
    name: Bytes,
    /// What was returned last, and the revision up to which it has not changed.
    known: Option<Revisioned<Option<KeyValue>>>,
}

impl Client {
    /// The key of the leader of an election, or of the holder of a lock. Linearizable.
    ///
    /// # Errors
    /// When no node responds in time, or the request is refused.
    pub async fn elected(&self, name: &[u8]) -> Result<Revisioned<Option<KeyValue>>, Error> {
        let Revisioned { revision, value } =
            self.contenders(name, Projection::KeysAndValues).await?;
        Ok(Revisioned { revision, value: value.into_iter().next() })
    }

    /// Follows the leaders of an election.
    #[must_use]
    pub fn observe(&self, name: Bytes) -> Observer {
        Observer { client: self.clone(), name, known: None }
    }

    /// All contenders at one revision, the first one first.
    pub(crate) async fn contenders(
        &self,
        name: &[u8],
        projection: Projection,
    ) -> Result<Revisioned<Vec<KeyValue>>, Error> {
        check_name(name)?;
        let request = RangeRequest { projection, ..RangeRequest::new(keys_of(name)) };
        let read = self.long_range(request, Consistency::Linearizable, |_| {}).await?;
        let mut contenders = read.value.kvs;
        contenders.sort_by_key(|contender| contender.create_revision);
        Ok(Revisioned { revision: read.revision, value: contenders })
    }

    /// Waits until a key is deleted after a revision.
    pub(crate) async fn deleted(&self, key: &Bytes, after: Revision) -> Result<(), Error> {
        let mut watch = self.watch(after_revision(KeyRange::Key(key.clone()), after)).await?;
        while watch.next().await?.iter().all(|event| event.kind == EventKind::Put) {}
        Ok(())
    }

    /// The result of an attempt; `None`, after a pause, if the next one may succeed.
    pub(crate) async fn if_possible<T>(
        &self,
        result: Result<T, Error>,
    ) -> Result<Option<T>, Error> {
        match result {
            Ok(done) => Ok(Some(done)),
            Err(
                Error::Unavailable { .. }
                | Error::Busy { .. }
                | Error::Refused(StoreRefusal::Compacted { .. }),
            ) if !self.cannot_connect() => {
                sleep(RETRY_PAUSE).await;
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }
}

impl Observer {
    /// The key of the leader, or `None` while there is no contender: at once the first time, and then when it has
    /// changed. Leaders that come and go between two reads are left out. Waits while the cluster is unavailable.
    ///
    /// # Errors
    /// When the request or the certificate is refused, or the client is closed.
    pub async fn next(&mut self) -> Result<Option<KeyValue>, Error> {
        loop {
            let changed = self.next_change().await;
            if let Some(leader) = self.client.if_possible(changed).await?.flatten() {
                return Ok(leader);
            }
        }
    }

    /// `None` if the leader is the same after a change of the contenders.
    async fn next_change(&mut self) -> Result<Option<Option<KeyValue>>, Error> {
        if let Some(known) = &self.known {
            let request = after_revision(keys_of(&self.name), known.revision);
            match self.client.watch(request).await?.next().await {
                Ok(_) | Err(Error::Refused(StoreRefusal::Compacted { .. })) => {}
                Err(error) => return Err(error),
            }
        }
        let now = self.client.elected(&self.name).await?;
        let before = self.known.replace(now.clone());
        Ok(before.is_none_or(|before| before.value != now.value).then_some(now.value))
    }
}

/// All keys that begin with `/` would be its contenders.
pub(crate) fn check_name(name: &[u8]) -> Result<(), Error> {
    let reason = "the name of the lock or election is empty".to_owned();
    if name.is_empty() { Err(Error::Invalid { reason }) } else { Ok(()) }
}

fn keys_of(name: &[u8]) -> KeyRange {
    KeyRange::Prefix([name, b"/"].concat().into())
}

const fn after_revision(range: KeyRange, revision: Revision) -> WatchRequest {
    WatchRequest { range, from: Some(revision.next()), prev_kv: false }
}
