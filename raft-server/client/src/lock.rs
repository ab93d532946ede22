//! A lock, or the leadership of an election, whose holder notices its loss.

use std::time::Duration;

use bytes::Bytes;
use raft_server_protocol::commands::{Compare, Expected, Projection, Put, Relation, Revision};
use raft_server_protocol::wire::LeaseId;
use tokio::sync::watch;
use tokio::task::JoinSet;

use crate::contenders::check_name;
use crate::error::{Error, Loss};
use crate::handle::{Client, Revisioned};
use crate::keep_alive::KeepAlive;
use crate::leases::Lease;
use crate::progress::RetrySafety;

/// A lock that is held, or the leadership of an election. It has a lease of its own.
///
/// A holder that is cut off from the cluster loses the lock before the next contender gets it. But a process can be
/// paused between a check and its next step, so protect writes with [`Lock::comparison`] or [`Lock::revision`].
///
/// Dropping it releases it in the background, or else when its lease expires.
#[derive(Debug)]
pub struct Lock {
    lease: OwnLease,
    key: Bytes,
    revision: Revision,
    /// Why the key is not known to exist any longer.
    loss: watch::Receiver<Option<Loss>>,
    _watching: JoinSet<()>,
}

/// A lease that is renewed, and revoked when this is dropped.
#[derive(Debug)]
struct OwnLease {
    client: Client,
    keep_alive: KeepAlive,
    is_revoked: bool,
}

impl Client {
    /// Waits until this caller holds a lock, however long that takes. Contenders get it in the order of their
    /// arrival. If the holder's process ends without a release, the next one waits for `time_to_live`.
    ///
    /// # Errors
    /// When no node responds in time at first, or a request is refused. [`Error::Lost`] when the place in the queue
    /// is lost.
    pub async fn lock(&self, name: &[u8], time_to_live: Duration) -> Result<Lock, Error> {
        self.campaign(name, Bytes::new(), time_to_live).await
    }

    /// As [`Client::lock`], with a value that [`Client::elected`] and [`Client::observe`] show to others.
    ///
    /// # Errors
    /// As [`Client::lock`].
    pub async fn campaign(
        &self,
        name: &[u8],
        value: Bytes,
        time_to_live: Duration,
    ) -> Result<Lock, Error> {
        self.campaign_with(name, value, self.grant(time_to_live).await?).await
    }

    /// As [`Client::campaign`], with a lease that the lock takes over: it renews and revokes it. A program that ends
    /// while it waits can revoke that lease, so that later contenders need not wait for its expiry.
    ///
    /// The lease identifies the contender: two calls with the same name and lease both get the lock.
    ///
    /// # Errors
    /// As [`Client::lock`].
    pub async fn campaign_with(
        &self,
        name: &[u8],
        value: Bytes,
        lease: Lease,
    ) -> Result<Lock, Error> {
        let keep_alive = self.keep_alive(lease);
        let (id, key) = (keep_alive.lease(), keep_alive.lease().contender_key(name));
        let mut lease = OwnLease { client: self.clone(), keep_alive, is_revoked: false };
        let turn = async {
            check_name(name)?;
            // A second put of the key keeps its place.
            let put = Put { key: key.clone(), value, prev_kv: false };
            self.attach(put, id, RetrySafety::Idempotent).await?;
            loop {
                if let Some(turn) = self.if_possible(self.turn(name, &key).await).await?.flatten() {
                    return Ok(turn);
                }
            }
        };
        let turn = tokio::select! {
            biased;
            loss = lease.keep_alive.lost() => Err(Error::Lost(loss)),
            turn = turn => turn,
        };
        let Revisioned { revision: read_at, value: revision } = match turn {
            Ok(turn) => turn,
            Err(error) => {
                // Otherwise a process that ends now leaves its lease, and the contenders after it wait.
                if lease.keep_alive.is_held() {
                    let _ = lease.revoke().await;
                }
                return Err(error);
            }
        };
        let (sender, loss) = watch::channel(None);
        let (client, watched, mut watching) = (self.clone(), key.clone(), JoinSet::new());
        watching.spawn(async move {
            sender.send_replace(Some(client.loss_of(&watched, revision, read_at).await));
        });
        Ok(Lock { lease, key, revision, loss, _watching: watching })
    }

    /// The revision that created a contender, if it is the first one. Otherwise waits until the one before it is gone.
    async fn turn(&self, name: &[u8], key: &Bytes) -> Result<Option<Revisioned<Revision>>, Error> {
        let Revisioned { revision, value: all } =
            self.contenders(name, Projection::KeysOnly).await?;
        let place = all.iter().position(|contender| contender.key == key);
        let Some(before) = place.ok_or(Error::Lost(Loss::Deleted))?.checked_sub(1) else {
            return Ok(Some(Revisioned { revision, value: all[0].create_revision }));
        };
        self.deleted(&all[before].key, revision).await.map(|()| None)
    }

    /// Waits until a key that exists at `known` is deleted.
    async fn loss_of(&self, key: &Bytes, created: Revision, known: Revision) -> Loss {
        let mut waited = self.if_possible(self.deleted(key, known).await).await;
        while matches!(waited, Ok(None)) {
            // The deletion may be compacted by now.
            let again = async {
                let Revisioned { revision, value } = self.get(key.clone()).await?;
                if value.is_some_and(|found| found.create_revision == created) {
                    self.deleted(key, revision).await?;
                }
                Ok(())
            };
            waited = self.if_possible(again.await).await;
        }
        waited
            .map_or_else(|error| Loss::NotWatched { reason: error.to_string() }, |_| Loss::Deleted)
    }
}

impl Lock {
    /// The key of the holder.
    #[must_use]
    pub const fn key(&self) -> &Bytes {
        &self.key
    }

    /// The lease of the holder. Keys that are attached to it are deleted when the lock is released or expires.
    #[must_use]
    pub const fn lease(&self) -> LeaseId {
        self.lease.keep_alive.lease()
    }

    /// A fencing token: it is above that of every earlier holder. Another system can refuse writes with a lower one.
    #[must_use]
    pub const fn revision(&self) -> Revision {
        self.revision
    }

    /// A comparison for a transaction that holds only while the lock is held.
    #[must_use]
    pub fn comparison(&self) -> Compare {
        let expected = Expected::CreateRevision(self.revision);
        Compare { key: self.key.clone(), relation: Relation::Equal, expected }
    }

    /// Whether no loss is known, and its lease cannot have expired.
    #[must_use]
    pub fn is_held(&self) -> bool {
        self.loss.borrow().is_none() && self.lease.keep_alive.is_held()
    }

    /// Waits until it is lost. If somebody deletes its key or revokes its lease, the next holder may learn of that
    /// first.
    pub async fn lost(&self) -> Loss {
        let mut loss = self.loss.clone();
        let of_key = async { loss.wait_for(Option::is_some).await.ok()?.clone() };
        tokio::select! {
            biased;
            Some(loss) = of_key => loss,
            loss = self.lease.keep_alive.lost() => loss,
        }
    }

    /// Releases it, also if it is lost.
    ///
    /// # Errors
    /// When no node responds in time. It is released when its lease expires then.
    pub async fn release(mut self) -> Result<(), Error> {
        self.lease.revoke().await
    }
}

impl OwnLease {
    async fn revoke(&mut self) -> Result<(), Error> {
        let revoked = self.client.revoke(self.keep_alive.lease()).await;
        self.is_revoked = true;
        if matches!(revoked, Err(Error::NoSuchLease(_))) { Ok(()) } else { revoked }
    }
}

impl Drop for OwnLease {
    fn drop(&mut self) {
        if let (false, Ok(runtime)) = (self.is_revoked, tokio::runtime::Handle::try_current()) {
            let (client, lease) = (self.client.clone(), self.keep_alive.lease());
            // If that fails, the lease expires.
            runtime.spawn(async move { client.revoke(lease).await });
        }
    }
}
