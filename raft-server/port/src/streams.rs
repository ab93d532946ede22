//! The streams of a connection after the first: one for pings, and one for each call.

use std::sync::Arc;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use quinn::{Connection, ReadError, RecvStream, SendStream, VarInt, WriteError};
use raft_server_protocol::wire::CALL_MARK;

use super::calls::{CallHandler, Calls, read_exact};
use super::error::ConnectionError;
use super::pings;
use crate::budgets::Budget;

/// The limit of streams of a connection with calls, at first and at most. QUIC has memory for each stream that it
/// permits, so the limit doubles when half of it is in use.
const STREAMS_MIN: usize = 8;
const STREAMS_MAX: usize = 16 << 10;

/// Serves the streams; those of calls only if the client has announced them. Returns when the client violates the
/// protocol, or the node closes the connection. The stream of requests detects any other end.
pub(super) async fn serve(
    connection: &Connection,
    calls: Option<&Calls<'_, impl CallHandler>>,
    budget: &Arc<Budget>,
) -> ConnectionError {
    let permit = |streams_max: usize| {
        if let Some(calls) = calls {
            calls.set_streams_max(streams_max);
            let streams_max = u32::try_from(streams_max).unwrap_or(u32::MAX);
            connection.set_max_concurrent_bi_streams(VarInt::from_u32(streams_max));
        }
    };
    let (mut streams_max, mut shares) = (STREAMS_MIN, Vec::new());
    permit(streams_max);
    let mut open = FuturesUnordered::new();
    loop {
        tokio::select! {
            biased;
            Some(ended) = open.next() => match ended {
                Ok(())
                | Err(
                    ConnectionError::Read(ReadError::Reset(_) | ReadError::ConnectionLost(_))
                    | ConnectionError::Write(WriteError::Stopped(_) | WriteError::ConnectionLost(_)),
                ) => {}
                Err(error) => return error,
            },
            accepted = connection.accept_bi() => match accepted {
                Ok((send, receive)) => open.push(serve_stream(send, receive, calls)),
                // That stream is no longer read when the port stops, and its requests would keep the store open.
                Err(closed @ quinn::ConnectionError::LocallyClosed) => {
                    return ConnectionError::Read(closed.into());
                }
                Err(_) => return std::future::pending().await,
            },
        }
        if 2 * open.len() >= streams_max
            && streams_max < STREAMS_MAX
            && let Some(share) = budget.take(streams_max)
        {
            shares.push(share);
            streams_max *= 2;
            permit(streams_max);
        }
    }
}

async fn serve_stream(
    send: SendStream,
    mut receive: RecvStream,
    calls: Option<&Calls<'_, impl CallHandler>>,
) -> Result<(), ConnectionError> {
    let mut first = [0; CALL_MARK.len()];
    if !read_exact(&mut receive, &mut first).await? {
        return Ok(());
    }
    match calls {
        // The future is large, and most streams have pings.
        Some(calls) if first == CALL_MARK => Box::pin(calls.serve(send, receive)).await,
        Some(_) | None => pings::respond(send, receive, &first).await,
    }
}
