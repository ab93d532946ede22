//! The requests of the benchmarks, and the checks of their responses.

use std::fmt::Display;
use std::io::Write as _;
use std::time::Duration;

use anyhow::{Context, ensure};
use bench_kit::repeat;
use raft_server_etcd_client::messages::request_op::Request;
use raft_server_etcd_client::messages::watch_request::Request::CreateRequest;
use raft_server_etcd_client::messages::{
    Empty, KeyValue, LeaseGrantRequest, LeaseRequest, PutRequest, RangeRequest, RangeResponse,
    RequestOp, TxnRequest, WatchCreateRequest, WatchRequest, WatchResponse,
};
use raft_server_etcd_client::methods::{
    LEASE_GRANT, LEASE_KEEP_ALIVE, PUT, RANGE, STATUS, TXN, WATCH,
};
use raft_server_etcd_client::{Options, Responses, encode};
use tokio::time::timeout;

/// The most operations that a transaction may have.
pub const OPERATIONS_MAX: usize = 128;
/// The length of a [`numbered`] value.
pub const VALUE_BYTES: usize = 256;
/// A longer key makes the buffer of its request grow.
const KEY_CAPACITY: usize = 32;
const CREATION_TIME_MAX: Duration = Duration::from_secs(30);

/// A connection without TLS that several clients can share.
#[derive(Clone, Debug)]
pub struct Connection(pub raft_server_etcd_client::Connection);

impl Connection {
    /// Connects to a node.
    pub async fn open(url: &str) -> anyhow::Result<Self> {
        let connection = raft_server_etcd_client::Connection::open(url, Options::DEFAULT).await;
        Ok(Self(connection.with_context(|| format!("cannot connect to {url}"))?))
    }

    /// Whether the node is the leader.
    pub async fn leads(&self) -> anyhow::Result<bool> {
        let status = self.0.call(STATUS, &Empty {}).await?;
        Ok(status.header.is_some_and(|header| header.member_id == status.leader))
    }

    /// Sets a key. Returns the revision.
    pub async fn put(&self, put: PutRequest) -> anyhow::Result<i64> {
        Ok(self.0.call(PUT, &put).await?.header.unwrap_or_default().revision)
    }

    /// Sets keys at one revision, and returns that. Several keys take a transaction.
    pub async fn put_all(&self, puts: Vec<PutRequest>) -> anyhow::Result<i64> {
        let puts = match <[PutRequest; 1]>::try_from(puts) {
            Ok([only]) => return self.put(only).await,
            Err(puts) => puts.into_iter().map(Request::RequestPut),
        };
        let success = puts.map(|put| RequestOp { request: Some(put) }).collect();
        let txn = TxnRequest { success, ..TxnRequest::default() };
        Ok(self.0.call(TXN, &txn).await?.header.unwrap_or_default().revision)
    }

    /// Reads keys.
    pub async fn range(&self, range: RangeRequest) -> anyhow::Result<RangeResponse> {
        Ok(self.0.call(RANGE, &range).await?)
    }

    /// Opens a stream with at least one watch, and waits until all are created. No watched key may change meanwhile.
    pub async fn watch(&self, watches: Vec<WatchCreateRequest>) -> anyhow::Result<Watches> {
        let request = |watch| WatchRequest { request: Some(CreateRequest(watch)) };
        let requests: Vec<_> = watches.into_iter().map(request).collect();
        let mut stream = Watches(self.0.open_stream(WATCH, [encode(&requests)]).await?);
        for _ in requests {
            let response = timeout(CREATION_TIME_MAX, stream.next()).await;
            let response = response.context("the server does not create a watch")??;
            ensure!(response.created, "a response before all watches are created: {response:?}");
        }
        Ok(stream)
    }

    /// Grants a lease.
    pub async fn grant(&self, id: i64, seconds: u64) -> anyhow::Result<()> {
        self.0.call(LEASE_GRANT, &LeaseGrantRequest { ttl: seconds.try_into()?, id }).await?;
        Ok(())
    }

    /// Renews a lease once.
    pub async fn keep_alive(&self, id: i64) -> anyhow::Result<()> {
        let renewed = self.0.call(LEASE_KEEP_ALIVE, &LeaseRequest { id }).await?;
        ensure!(renewed.ttl > 0, "lease {id} has ended although it was kept alive");
        Ok(())
    }
}

/// The responses of a stream of watches. Dropping this ends the watches.
#[derive(Debug)]
pub struct Watches(Responses<WatchResponse>);

impl Watches {
    /// The next response. Fails if the server ends the stream or a watch.
    pub async fn next(&mut self) -> anyhow::Result<WatchResponse> {
        let response = self.0.expect().await?;
        let WatchResponse { watch_id, canceled, cancel_reason, .. } = &response;
        ensure!(!canceled, "the server has cancelled watch {watch_id}: {cancel_reason}");
        Ok(response)
    }
}

/// Sets so many keys in transactions, of which `clients` are in flight. `put` receives the number of a key.
pub async fn fill(
    connections: &[Connection],
    clients: usize,
    keys: usize,
    put: impl Fn(usize) -> PutRequest,
) -> anyhow::Result<()> {
    repeat(connections, clients, keys.div_ceil(OPERATIONS_MAX), async |connection, batch| {
        let numbers = (batch * OPERATIONS_MAX..keys).take(OPERATIONS_MAX);
        connection.put_all(numbers.map(&put).collect()).await.map(drop)
    })
    .await
}

/// Opens a stream for each list of watches, on the connections in turn.
pub async fn watch_all(
    connections: &[Connection],
    streams: impl Iterator<Item = Vec<WatchCreateRequest>>,
) -> anyhow::Result<Vec<Watches>> {
    let mut opened = Vec::new();
    for (watches, connection) in streams.zip(connections.iter().cycle()) {
        opened.push(connection.watch(watches).await?);
    }
    Ok(opened)
}

/// A linearizable read of one key.
pub fn get(key: impl Display) -> RangeRequest {
    RangeRequest { key: buffer_with(key, 0).into(), ..RangeRequest::default() }
}

/// Sets a key to a value of this length.
pub fn put(key: impl Display, value_bytes: usize) -> PutRequest {
    put_beginning_with(key, &[], value_bytes)
}

/// Sets a key to a value that begins with a number.
pub fn numbered(key: impl Display, number: usize) -> PutRequest {
    put_beginning_with(key, &number.to_be_bytes(), VALUE_BYTES)
}

/// The number that [`numbered`] has put into the value.
pub fn number_of(kv: &KeyValue) -> Option<usize> {
    let number = kv.value.first_chunk().filter(|_| kv.value.len() == VALUE_BYTES)?;
    Some(usize::from_be_bytes(*number))
}

/// The key and the value share a buffer. Each buffer costs a second allocation, for its reference count, because prost
/// clones a field to encode it.
fn put_beginning_with(key: impl Display, beginning: &[u8], value_bytes: usize) -> PutRequest {
    let mut buffer = buffer_with(key, value_bytes);
    let key_bytes = buffer.len();
    buffer.extend_from_slice(beginning);
    buffer.resize(key_bytes + value_bytes, b'v');
    let mut put = PutRequest { value: buffer.into(), ..PutRequest::default() };
    put.key = put.value.split_to(key_bytes);
    put
}

/// A buffer that holds a key, and has room for a value.
fn buffer_with(key: impl Display, value_bytes: usize) -> Vec<u8> {
    let mut buffer = Vec::with_capacity(KEY_CAPACITY + value_bytes);
    write!(buffer, "{key}").expect("a vector grows as needed");
    buffer
}
