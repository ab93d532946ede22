//! Finds out whether a node responds, and closes its connection if it does not for long.

use std::future::pending;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use quinn::{RecvStream, SendStream};
use raft_server_protocol::wire::{REQUEST_BYTES_MAX, Request, RequestBody, write_frame_within};
use raft_transport_quic::PortWatch;
use tokio::time::{Instant, timeout};

use crate::connection::NodeConnection;

/// The request id of pings. They are the only requests on their stream.
const PING_ID: u64 = 0;
/// The intervals without data after which a node gets a ping, and its port is probed.
const PROBED_INTERVALS: u32 = 1;
/// The same if the node has many clients. Its responses take longer, and a ping costs it as much as a request.
const PROBED_INTERVALS_OF_MANY: u32 = 2;
/// The intervals without data after which a node counts as silent.
const SILENT_INTERVALS: u32 = 4;
/// The intervals without data after which the connection is closed.
const LOST_INTERVALS: RangeInclusive<u32> = 12..=16;
/// The same if the node has many clients. They choose different ones, so that they do not all connect again at
/// the same time.
const LOST_INTERVALS_OF_MANY: RangeInclusive<u32> = 40..=60;

/// Marks the node as silent if responses are due and nothing is received for `silence_timeout`. Closes the
/// connection if that lasts several times as long, or if the port of the node is closed: QUIC detects that only
/// after its longer idle timeout. A node that is only slow responds to pings. One that has paused responds
/// late, and its connection is as good as before.
pub(crate) async fn watch(
    connection: Arc<NodeConnection>,
    port: PortWatch,
    silence_timeout: Duration,
) {
    let interval = silence_timeout / SILENT_INTERVALS;
    let (probed_intervals, lost_intervals) = if connection.is_one_of_many() {
        (PROBED_INTERVALS_OF_MANY, fastrand::u32(LOST_INTERVALS_OF_MANY))
    } else {
        (PROBED_INTERVALS, fastrand::u32(LOST_INTERVALS))
    };
    let mut port = Some(port);
    let mut pings = Pings { connection: &connection, stream: None };
    let mut silent_intervals = 0;
    let mut received_before = connection.received();
    while connection.is_open() {
        // A silent node is watched until it responds, also if no response is due any more.
        let is_watched = || connection.is_waiting() || !connection.is_responsive();
        if !is_watched() {
            silent_intervals = 0;
            connection.busy().await;
        }
        let began = Instant::now();
        let closed = async {
            match &mut port {
                // Responses of a loaded node take longer than the pause before a probe.
                Some(port) if silent_intervals >= probed_intervals => {
                    port.closed(|| connection.received()).await
                }
                Some(_) | None => pending().await,
            }
        };
        if timeout(interval, closed).await.is_ok() {
            let rtt = connection.quic().rtt();
            if !PortWatch::responds(rtt, || pings.send(), || connection.received()).await {
                return connection.close("no process receives at the address of the node");
            }
            // Something on the way accepts packets of this connection only.
            port = None;
        }
        let received = connection.received();
        if received != received_before || !is_watched() {
            received_before = received;
            silent_intervals = 0;
            connection.set_silent(false);
            continue;
        }
        // If the interval ends late, this process itself did not run: data from the node may be waiting to be
        // read. Such an interval does not count.
        if began.elapsed() <= interval + interval / 2 {
            silent_intervals += 1;
        }
        if silent_intervals >= lost_intervals {
            return connection.close("nothing was received from the node in time");
        }
        if silent_intervals >= SILENT_INTERVALS {
            connection.set_silent(true);
        }
        // QUIC repeats a ping until it arrives. More of them would only fill the buffers of a node that does not
        // run.
        if silent_intervals == 0
            || silent_intervals >= probed_intervals && silent_intervals.is_power_of_two()
        {
            pings.send();
        }
    }
}

/// The stream of pings, which is opened when it is first needed.
struct Pings<'a> {
    connection: &'a Arc<NodeConnection>,
    stream: Option<SendStream>,
}

impl Pings<'_> {
    /// Sends a ping on a stream of its own: pings do not wait behind requests that the node has not
    /// read yet. Its response only counts as received data.
    fn send(&mut self) {
        if self.stream.is_none()
            && let Some(Ok((send, receive))) = self.connection.quic().open_bi().now_or_never()
        {
            tokio::spawn(read_responses(Arc::clone(self.connection), receive));
            self.stream = Some(send);
        }
        let mut frame = Vec::new();
        let request = Request { id: PING_ID, body: RequestBody::Ping };
        if let Some(send) = &mut self.stream
            && write_frame_within(&mut frame, &request, REQUEST_BYTES_MAX).is_ok()
        {
            // A stream that has no space for these bytes already contains unread pings.
            let _ = send.write_all(&frame).now_or_never();
        }
    }
}

/// Reads the responses to pings.
async fn read_responses(connection: Arc<NodeConnection>, mut receive: RecvStream) {
    while let Ok(Some(_)) = receive.read_chunk(usize::MAX, true).await {
        connection.record_received();
    }
}
