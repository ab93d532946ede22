//! Receives the body of a request within the budget of its client.

use std::time::Duration;

use bytes::Bytes;
use http_body_util::BodyExt;
use hyper::StatusCode;
use hyper::body::{Body, Incoming};
use raft_server_node::typed::RequestTypes;
use tokio::time::{Instant, sleep_until, timeout};

use super::problem::Problem;
use crate::budgets::{SMALL_BYTES, Share};
use crate::error::REQUEST_TIMEOUT;
use crate::typed::client::Client;

/// A client that is still sending does not see the response. So the rest of a refused body is read for this long.
const DISCARD_TIME_MAX: Duration = Duration::from_secs(5);

/// The whole body, with its space if it is large. One that states its length is refused before it is read.
pub(super) async fn receive<M: RequestTypes>(
    client: &Client<'_, M>,
    body: &mut Incoming,
) -> Result<(Vec<u8>, Option<Share>), Problem> {
    let stated = body.size_hint().exact().map(|it| usize::try_from(it).unwrap_or(usize::MAX));
    client.check_size(stated.unwrap_or(0)).await.map_err(|it| Problem::of(it, client))?;
    let (mut text, mut space, mut whole) = (Vec::new(), client.budget.request_space(), stated);
    let mut deadline = Instant::now() + REQUEST_TIMEOUT;
    loop {
        let chunk = tokio::select! {
            biased;
            chunk = next_chunk(body) => chunk?,
            () = sleep_until(deadline) => return Err(late()),
            () = space.until_in_the_way(text.len()) => return Err(late()),
        };
        let Some(chunk) = chunk else {
            let share = space.take(text.len());
            return Ok((text, share));
        };
        let arrived = text.len() + chunk.len();
        if arrived > SMALL_BYTES {
            let whole = match whole {
                Some(whole) => whole,
                None => *whole.insert(
                    usize::try_from(client.command_bytes_max().await).unwrap_or(usize::MAX),
                ),
            };
            if arrived > whole {
                let message = format!("the request is larger than the limit of {whole} bytes");
                return Err(Problem::refusal(StatusCode::PAYLOAD_TOO_LARGE, "too_large", message));
            }
            if !space.try_cover(arrived, whole) {
                space.set_reserved(space.reservation(whole).await);
                deadline = Instant::now() + REQUEST_TIMEOUT;
            }
        }
        text.extend_from_slice(&chunk);
    }
}

/// Reads what is left of a body, and keeps none of it.
pub(super) async fn discard(body: &mut Incoming) {
    let all = async { while let Ok(Some(_)) = next_chunk(body).await {} };
    let _ = timeout(DISCARD_TIME_MAX, all).await;
}

async fn next_chunk(body: &mut Incoming) -> Result<Option<Bytes>, Problem> {
    let frame = body.frame().await.transpose();
    let frame =
        frame.map_err(|error| Problem::invalid(format!("the body cannot be read: {error}")))?;
    Ok(frame.map(|frame| frame.into_data().unwrap_or_default()))
}

fn late() -> Problem {
    Problem::refusal(StatusCode::REQUEST_TIMEOUT, "invalid", "the body arrives too slowly")
}
