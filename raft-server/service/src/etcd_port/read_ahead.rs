//! Takes the frames of a stream of requests from HTTP/2 as they arrive.
//!
//! h2 closes a connection on which about 8,000 short frames wait, long before flow control would stop the client. A
//! call reads no requests while it has too many in progress or its client receives nothing. So they wait here, without
//! their frames. Flow control stops a client that sends too much.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};

use bytes::{Bytes, BytesMut};
use http_body_util::BodyExt;
use hyper::body::{Body, Frame};
use raft_server_port::budgets::{RequestBudget, SMALL_BYTES, Share, Unreserved};
use raft_server_store::etcd_types::Error;
use tokio::sync::oneshot;

use super::request_body::RequestBody;

/// The bytes that may wait for one call. They also count for the budget of large requests.
const WAITING_BYTES_MAX: usize = 32 << 20;

/// A body whose frames are joined.
pub(super) struct ReadAhead {
    waiting: Arc<Mutex<Waiting>>,
    /// For the last frame.
    share: Option<Share>,
    /// Ends the reading when it is dropped.
    _is_open: oneshot::Sender<()>,
}

#[derive(Default)]
struct Waiting {
    bytes: BytesMut,
    share: Option<Share>,
    end: Option<Result<(), Error>>,
    call: Option<Waker>,
    reading: Option<Waker>,
}

impl ReadAhead {
    pub(super) fn new(
        body: RequestBody,
        budget: Arc<RequestBudget>,
    ) -> (Self, impl Future<Output = ()> + Send) {
        let (waiting, (_is_open, closed)) = (Arc::default(), oneshot::channel());
        let filled = Arc::clone(&waiting);
        let reading = async move {
            tokio::select! {
                biased;
                end = read(body, &filled, &budget) => {
                    let mut waiting = lock(&filled);
                    waiting.end = Some(end);
                    waiting.call.take().into_iter().for_each(Waker::wake);
                }
                _ = closed => {}
            }
        };
        (Self { waiting, share: None, _is_open }, reading)
    }
}

impl Body for ReadAhead {
    type Data = Bytes;
    type Error = Error;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Error>>> {
        let this = self.get_mut();
        let mut waiting = lock(&this.waiting);
        this.share = waiting.share.take();
        if !waiting.bytes.is_empty() {
            waiting.reading.take().into_iter().for_each(Waker::wake);
            return Poll::Ready(Some(Ok(Frame::data(std::mem::take(&mut waiting.bytes).freeze()))));
        }
        if let Some(end) = &waiting.end {
            return Poll::Ready(end.clone().err().map(Err));
        }
        waiting.call = Some(cx.waker().clone());
        Poll::Pending
    }
}

async fn read(
    mut body: RequestBody,
    waiting: &Mutex<Waiting>,
    budget: &RequestBudget,
) -> Result<(), Error> {
    while let Some(frame) = body.frame().await {
        let data = frame?.into_data().unwrap_or_default();
        if !add(&mut lock(waiting), &data, budget) {
            let taken = poll_fn(|cx| {
                let mut waiting = lock(waiting);
                waiting.reading = Some(cx.waker().clone());
                if waiting.bytes.is_empty() { Poll::Ready(()) } else { Poll::Pending }
            });
            Box::pin(body.hold_until(taken)).await?;
        }
    }
    Ok(())
}

/// Returns whether there is room for more.
fn add(waiting: &mut Waiting, data: &[u8], budget: &RequestBudget) -> bool {
    waiting.bytes.extend_from_slice(data);
    waiting.call.take().into_iter().for_each(Waker::wake);
    let length = waiting.bytes.len();
    if length <= SMALL_BYTES {
        return true;
    }
    waiting.share.get_or_insert_with(|| budget.count(0)).resize(length);
    length < WAITING_BYTES_MAX && budget.has_room(0, Unreserved::Early)
}

fn lock(waiting: &Mutex<Waiting>) -> MutexGuard<'_, Waiting> {
    waiting.lock().unwrap_or_else(PoisonError::into_inner)
}
