//! A disk whose writes do not complete for a while.

use std::pin::pin;
use std::sync::{Arc, Condvar, Mutex};
use std::time::Duration;

use futures_util::FutureExt;
use raft_core::ports::{LogReader, LogStore, Recovered, StoreError};
use raft_core::{LogId, Persist};
use raft_server_client::Retry;
use raft_server_fixtures::raw_client::{RawClient, frame, put_request};
use raft_server_fixtures::setup::{WAIT_MAX, put, within};
use raft_server_protocol::wire::{Request, RequestBody, Response, ResponseBody, ServerHello};
use raft_storage::MemLogStore;

use super::single::SingleNode;

/// The most requests in flight on one connection.
const IN_FLIGHT_MAX: u32 = 4;

/// Whether writes of the log complete.
#[derive(Clone, Default)]
struct Disk(Arc<(Mutex<bool>, Condvar)>);

impl Disk {
    fn stall(&self) {
        *self.0.0.lock().unwrap() = true;
    }

    fn resume(&self) {
        *self.0.0.lock().unwrap() = false;
        self.0.1.notify_all();
    }

    fn wait(&self) {
        let (stalled, resumed) = &*self.0;
        drop(resumed.wait_while(stalled.lock().unwrap(), |stalled| *stalled).unwrap());
    }
}

/// A log on a disk that can stall.
struct StallingStore {
    store: MemLogStore,
    disk: Disk,
}

impl LogStore for StallingStore {
    raft_core::without! { directory }

    fn recover(&mut self) -> Result<Recovered, StoreError> {
        self.store.recover()
    }

    fn persist(&mut self, changes: &[Persist]) -> Result<(), StoreError> {
        self.disk.wait();
        self.store.persist(changes)
    }

    fn compact(&mut self, up_to: LogId) -> Result<(), StoreError> {
        self.store.compact(up_to)
    }

    fn reader(&self) -> Box<dyn LogReader> {
        self.store.reader()
    }
}

/// Lets the writes complete at the end of the test, so that the node can stop.
struct ResumeOnDrop(Disk);

impl Drop for ResumeOnDrop {
    fn drop(&mut self) {
        self.0.resume();
    }
}

/// A node on a disk that can stall. The disk resumes before the node is dropped.
async fn node_on_stalling_disk() -> (SingleNode, ResumeOnDrop) {
    let disk = Disk::default();
    let log = StallingStore { store: MemLogStore::default(), disk: disk.clone() };
    let node = SingleNode::with_log(log, |config| config.in_flight_max = IN_FLIGHT_MAX).await;
    (node, ResumeOnDrop(disk))
}

/// While the most requests of a connection wait for the disk, the node reads no further requests.
/// Pings must not wait for that.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_responds_to_pings_while_it_reads_no_requests() {
    let (node, disk) = node_on_stalling_disk().await;
    let (mut requests, server_hello): (_, ServerHello) =
        RawClient::open(node.api.address(), &node.issuer.client()).await;
    assert_eq!(server_hello.in_flight_max, IN_FLIGHT_MAX);
    disk.0.stall();
    // All of them arrive together, so that only the limit keeps the node from serving the last one.
    let mut bytes: Vec<u8> = (0..IN_FLIGHT_MAX.into()).flat_map(|id| put_request(id, 1)).collect();
    bytes.extend(frame(&Request { id: 99, body: RequestBody::Ping }));
    requests.send_bytes(&bytes).await;

    let mut pings = RawClient::on(requests.connection.clone()).await;
    for id in 100..103 {
        pings.ping(id).await;
    }

    assert!(requests.read::<Response>().now_or_never().is_none(), "the node has read it");

    disk.0.resume();
    let mut outputs = 0;
    for _ in 0..=IN_FLIGHT_MAX {
        let response: Response = requests.read().await;
        outputs += u32::from(matches!(response.body, ResponseBody::Output(_)));
    }
    assert_eq!(outputs, IN_FLIGHT_MAX);
}

/// The two streams of a connection share its buffer in QUIC. Requests that the node does not read must leave space
/// for pings.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unread_requests_leave_space_for_pings() {
    let (node, disk) = node_on_stalling_disk().await;
    let mut requests = node.raw_client().await;
    disk.0.stall();
    let bytes: Vec<u8> = (0..IN_FLIGHT_MAX.into()).flat_map(|id| put_request(id, 1)).collect();
    requests.send_bytes(&bytes).await;
    let mut pings = RawClient::on(requests.connection.clone()).await;
    pings.ping(100).await;

    let large = put_request(101, 1 << 20);
    let mut sending = pin!(requests.send_bytes(&large));
    assert!(sending.as_mut().now_or_never().is_none(), "the buffer is larger than the request");
    for id in 102..105 {
        pings.ping(id).await;
    }
    disk.0.resume();
    sending.await;
}

/// A node that shuts down responds to what it has accepted.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn closing_port_waits_for_requests_in_flight() {
    let (node, disk) = node_on_stalling_disk().await;
    let mut client = node.raw_client().await;
    let mut pings = RawClient::on(client.connection.clone()).await;
    disk.0.stall();
    client.send_bytes(&put_request(1, 1)).await;
    pings.ping(2).await;

    let mut shutdown = pin!(node.api.shutdown(WAIT_MAX));
    assert!(shutdown.as_mut().now_or_never().is_none(), "a request is in flight");
    disk.0.resume();
    client.expect_output().await;
    within(shutdown).await;
}

/// A write that waits for the disk is not lost, and its outcome does not become unknown.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn client_waits_for_a_disk_that_stalls_for_longer_than_the_silence_timeout() {
    /// A client closes the connection after at most four times this.
    const SILENCE_TIMEOUT: Duration = Duration::from_millis(600);
    let (node, disk) = node_on_stalling_disk().await;
    let client = node.client_with(|config| {
        config.silence_timeout = SILENCE_TIMEOUT;
        config.retry = Retry::WhenSafe;
    });
    within(client.put(put("0"))).await.unwrap();
    disk.0.stall();
    let mut puts = tokio::task::JoinSet::new();
    for key in 1..=u64::from(IN_FLIGHT_MAX) {
        let client = client.clone();
        puts.spawn(async move { client.put(put(&key.to_string())).await });
    }
    let stalled = tokio::time::timeout(6 * SILENCE_TIMEOUT, puts.join_next()).await;
    assert!(stalled.is_err(), "a write ended while the disk stalled: {stalled:?}");
    disk.0.resume();
    for written in within(puts.join_all()).await {
        written.unwrap();
    }
}
