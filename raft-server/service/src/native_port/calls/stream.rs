//! Reads the call of a stream, and has it served.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use quinn::{ReadExactError, RecvStream, SendStream};
use raft_server_protocol::wire::{
    Call, FrameError, REQUEST_BYTES_MAX, Reply, WatchRequest, read_message,
};
use raft_transport_quic::FrameTooLarge;
use tokio::time::{Instant, sleep_until, timeout};

use super::replies::Replies;
use super::{console, leases, members, recordings, watch};
use crate::native_port::context::Context;
use crate::native_port::error::{ConnectionError, REQUEST_TIMEOUT};
use crate::native_port::timing;
use crate::service::{Budget, Caller};
use crate::service::{ConnectionBudget, RequestSpace, Share};
use crate::timing::{TimedRequest, timed};

/// The space that a call takes at least while it is served.
const CALL_BYTES_MIN: usize = 8 << 10;
/// The longest call that is read before it has space.
const SHORT_CALL_BYTES_MAX: usize = 16;

/// Serves the calls of one connection.
pub(in super::super) struct Calls<'a> {
    context: &'a Context,
    caller: Caller,
    budget: &'a ConnectionBudget,
    reply_bytes: Arc<Budget>,
    watches: AtomicUsize,
    /// Below the limit of streams, so that watches cannot keep the client from renewing its leases.
    watches_max: AtomicUsize,
}

impl<'a> Calls<'a> {
    pub(in super::super) const fn new(
        context: &'a Context,
        caller: Caller,
        budget: &'a ConnectionBudget,
        reply_bytes: Arc<Budget>,
    ) -> Self {
        Self {
            context,
            caller,
            budget,
            reply_bytes,
            watches: AtomicUsize::new(0),
            watches_max: AtomicUsize::new(0),
        }
    }

    /// Records how many streams the connection may have.
    pub(in super::super) fn set_streams_max(&self, streams_max: usize) {
        self.watches_max.store(streams_max * 3 / 4, Ordering::Relaxed);
    }

    /// Serves a stream whose mark was read.
    pub(in super::super) async fn serve(
        &self,
        send: SendStream,
        receive: RecvStream,
    ) -> Result<(), ConnectionError> {
        let Some((call, space)) = self.read(receive).await? else { return Ok(()) };
        let stopped = send.stopped();
        let mut replies = Replies { stream: send, budget: &self.reply_bytes };
        let served = async {
            if let Call::Watch(request) = call {
                drop(space);
                return self.watch(request, &mut replies).await;
            }
            if let Call::Recording(moment) = call {
                return Box::pin(recordings::serve(
                    self.context,
                    &self.caller,
                    moment,
                    &mut replies,
                ))
                .await;
            }
            replies.send(self.reply(call).await).await.map(drop)
        };
        tokio::select! {
            biased;
            served = served => served,
            _ = stopped => Ok(()),
        }
    }

    /// Serves a call that has one reply.
    async fn reply(&self, call: Call) -> Reply {
        let Self { context, caller, .. } = self;
        if call == Call::Overview {
            console::overview(context).await
        } else if let Call::LogLevel(change) = call {
            console::log_level(context, caller, change)
        } else if let Call::ForceMembershipChange { change, if_version } = call {
            members::force(context.service.services(), caller, change, if_version).await
        } else {
            let (services, client) = (context.service.services(), || caller.identity(None));
            let request = |method| TimedRequest { method, client: &client, parent: None };
            let reporter =
                services.replica().reporter().zip(timing::method_of_call(&call).map(request));
            let serve = || leases::serve(services, caller, &context.config.limits, call);
            timed(reporter, services.replica().node(), serve, timing::failure_of_call).await
        }
    }

    /// The call, and its space in the budget of the client; `None` if the stream ends before it.
    async fn read(
        &self,
        mut receive: RecvStream,
    ) -> Result<Option<(Call, Option<Share>)>, ConnectionError> {
        let mut header = [0; 4];
        if !read_exact(&mut receive, &mut header).await? {
            return Ok(None);
        }
        let bytes = u32::from_be_bytes(header) as usize;
        if bytes > REQUEST_BYTES_MAX {
            let too_large = FrameTooLarge { bytes, bytes_max: REQUEST_BYTES_MAX };
            return Err(FrameError::TooLarge(too_large).into());
        }
        let (mut space, charged) = (self.budget.request_space(), bytes.max(CALL_BYTES_MIN));
        let frame = if bytes <= SHORT_CALL_BYTES_MAX {
            let mut frame = vec![0; bytes];
            let read = timeout(REQUEST_TIMEOUT, read_exact(&mut receive, &mut frame)).await;
            read.map_err(|_| ConnectionError::RequestTimeout { bytes })??.then_some(frame)
        } else {
            cover(&mut space, charged, charged).await;
            Box::pin(read_within(&mut space, &mut receive, bytes)).await?
        };
        let Some(frame) = frame else { return Ok(None) };
        let call = read_message(&frame)?;
        // Renewals have a budget of their own. Behind other requests they could be too late.
        if !matches!(call, Call::Renew(_)) {
            cover(&mut space, charged, charged).await;
        }
        Ok(Some((call, space.take(charged))))
    }

    async fn watch(
        &self,
        request: WatchRequest,
        replies: &mut Replies<'_>,
    ) -> Result<(), ConnectionError> {
        let (others, _counted) = Counted::among(&self.watches);
        let last = if others >= self.watches_max.load(Ordering::Relaxed) {
            Some(Reply::Invalid(format!(
                "this connection has {others} watches, and no room for more: watch ranges instead of single keys"
            )))
        } else {
            let (services, limits) = (self.context.service.services(), &self.context.config.limits);
            watch::serve(services, &self.caller, limits, request, replies).await?
        };
        let Some(last) = last else { return Ok(()) };
        replies.send(last).await.map(drop)
    }
}

/// Waits until what has arrived of a call has space. Returns whether it had to wait.
async fn cover(space: &mut RequestSpace, arrived: usize, whole: usize) -> bool {
    let waits = !space.try_cover(arrived, whole);
    if waits {
        let share = space.reservation(whole).await;
        space.set_reserved(share);
    }
    waits
}

/// Reads a call of so many bytes; `None` if the stream ends before.
async fn read_within(
    space: &mut RequestSpace,
    receive: &mut RecvStream,
    bytes: usize,
) -> Result<Option<Vec<u8>>, ConnectionError> {
    let (mut frame, mut deadline) = (Vec::new(), Instant::now() + REQUEST_TIMEOUT);
    while frame.len() < bytes {
        if cover(space, frame.len(), bytes).await {
            deadline = Instant::now() + REQUEST_TIMEOUT;
        }
        let read = tokio::select! {
            biased;
            read = receive.read_chunk(bytes - frame.len(), true) => Some(read?),
            () = sleep_until(deadline) => None,
            () = space.until_in_the_way(frame.len()) => None,
        };
        let Some(chunk) = read.ok_or(ConnectionError::RequestTimeout { bytes })? else {
            return Ok(None);
        };
        frame.extend_from_slice(&chunk.bytes);
    }
    Ok(Some(frame))
}

/// One of a number, until it is dropped.
struct Counted<'a>(&'a AtomicUsize);

impl<'a> Counted<'a> {
    /// Also returns the number of the others.
    fn among(count: &'a AtomicUsize) -> (usize, Self) {
        (count.fetch_add(1, Ordering::Relaxed), Self(count))
    }
}

impl Drop for Counted<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

/// Fills a buffer. Returns false if the stream ends before: the client has cancelled its call.
pub(in super::super) async fn read_exact(
    receive: &mut RecvStream,
    buffer: &mut [u8],
) -> Result<bool, ConnectionError> {
    match receive.read_exact(buffer).await {
        Ok(()) => Ok(true),
        Err(ReadExactError::FinishedEarly(_)) => Ok(false),
        Err(ReadExactError::ReadError(error)) => Err(error.into()),
    }
}
