//! The calls of etcd's API over gRPC, in plain text.

use std::time::Duration;

use anyhow::{Context, ensure};
use prost::Message;
use tokio::time::timeout;

use crate::grpc::{Channel, Responses};
use crate::messages::{
    Compaction, Empty, Lease, LeaseGrant, LeaseTime, Operation, Put, Range, RangeResponse,
    Response, Status, Txn, Watch, WatchRequest, WatchResponse,
};

/// The most operations that a transaction may have.
pub const OPERATIONS_MAX: usize = 128;
const CREATION_TIME_MAX: Duration = Duration::from_secs(30);

/// A connection that several clients can share.
#[derive(Clone, Debug)]
pub struct Connection(Channel);

impl Connection {
    /// Connects to a node.
    pub async fn open(url: &str) -> anyhow::Result<Self> {
        Ok(Self(Channel::open(url).await.with_context(|| format!("cannot connect to {url}"))?))
    }

    /// Whether the node is the leader.
    pub async fn leads(&self) -> anyhow::Result<bool> {
        let status: Status = self.call("/etcdserverpb.Maintenance/Status", Empty {}).await?;
        Ok(status.header.is_some_and(|header| header.member_id == status.leader))
    }

    /// Sets a key. Returns the revision.
    pub async fn put(&self, put: Put) -> anyhow::Result<i64> {
        let response: Response = self.call("/etcdserverpb.KV/Put", put).await?;
        Ok(response.header.unwrap_or_default().revision)
    }

    /// Sets keys at one revision, and returns that. Several keys take a transaction.
    pub async fn put_all(&self, puts: Vec<Put>) -> anyhow::Result<i64> {
        let puts = match <[Put; 1]>::try_from(puts) {
            Ok([only]) => return self.put(only).await,
            Err(puts) => puts,
        };
        let operation = |put| Operation { request_put: Some(put), ..Operation::default() };
        self.txn(Txn { success: puts.into_iter().map(operation).collect(), ..Txn::default() }).await
    }

    /// Runs a transaction. Returns the revision.
    pub async fn txn(&self, txn: Txn) -> anyhow::Result<i64> {
        let response: Response = self.call("/etcdserverpb.KV/Txn", txn).await?;
        Ok(response.header.unwrap_or_default().revision)
    }

    /// Discards the history before a revision, and waits until it is removed.
    pub async fn compact(&self, revision: i64) -> anyhow::Result<()> {
        let compaction = Compaction { revision, physical: true };
        self.call::<_, Empty>("/etcdserverpb.KV/Compact", compaction).await.map(drop)
    }

    /// Reads keys.
    pub async fn range(&self, range: Range) -> anyhow::Result<RangeResponse> {
        self.call("/etcdserverpb.KV/Range", range).await
    }

    /// Opens a stream with at least one watch, and waits until all are created. No watched key may change meanwhile.
    pub async fn watch(&self, watches: Vec<Watch>) -> anyhow::Result<Watches> {
        let count = watches.len();
        let requests = watches.into_iter().map(|it| WatchRequest { create_request: Some(it) });
        let mut stream = Watches(self.0.stream("/etcdserverpb.Watch/Watch", requests).await?);
        for _ in 0..count {
            let response = timeout(CREATION_TIME_MAX, stream.next()).await;
            let response = response.context("the server does not create a watch")??;
            ensure!(response.created, "a response before all watches are created: {response:?}");
        }
        Ok(stream)
    }

    /// Grants a lease.
    pub async fn grant(&self, id: i64, seconds: u64) -> anyhow::Result<()> {
        let grant = LeaseGrant { ttl: seconds, id };
        self.call::<_, Empty>("/etcdserverpb.Lease/LeaseGrant", grant).await.map(drop)
    }

    /// Renews a lease once.
    pub async fn keep_alive(&self, id: i64) -> anyhow::Result<()> {
        let time: LeaseTime = self.call("/etcdserverpb.Lease/LeaseKeepAlive", Lease { id }).await?;
        ensure!(time.ttl > 0, "lease {id} has ended although it was kept alive");
        Ok(())
    }

    /// Whether a lease exists.
    pub async fn has_lease(&self, id: i64) -> anyhow::Result<bool> {
        let time: LeaseTime =
            self.call("/etcdserverpb.Lease/LeaseTimeToLive", Lease { id }).await?;
        Ok(time.ttl >= 0)
    }

    /// Ends a lease.
    pub async fn revoke(&self, id: i64) -> anyhow::Result<()> {
        self.call::<_, Empty>("/etcdserverpb.Lease/LeaseRevoke", Lease { id }).await.map(drop)
    }

    async fn call<Q, A>(&self, path: &'static str, request: Q) -> anyhow::Result<A>
    where
        Q: Message + 'static,
        A: Message + Default + 'static,
    {
        self.0.unary(path, &request).await.context(path)
    }
}

/// The responses of a stream of watches. Dropping this ends the watches.
#[derive(Debug)]
pub struct Watches(Responses);

impl Watches {
    /// The next response. Fails if the server ends the stream or a watch.
    pub async fn next(&mut self) -> anyhow::Result<WatchResponse> {
        let response = self
            .0
            .next::<WatchResponse>()
            .await?
            .context("the server has ended a stream of watches")?;
        let WatchResponse { watch_id, canceled, cancel_reason, .. } = &response;
        ensure!(!canceled, "the server has cancelled watch {watch_id}: {cancel_reason}");
        Ok(response)
    }
}
