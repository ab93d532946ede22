//! Serves one watch.

use std::pin::pin;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{Stream, StreamExt, stream};
use raft_server_port::{ConnectionError, Replies};
use raft_server_protocol::commands::{KeyRange, Limits, RangeRequest, Revision};
use raft_server_protocol::wire::{Event, EventKind, Reply, WatchRequest};
use raft_server_store::etcd_types::etcd::event::EventType;
use raft_server_store::etcd_types::etcd::watch_request::Request;
use raft_server_store::etcd_types::etcd::{Empty, WatchCreateRequest, WatchResponse};
use raft_server_store::etcd_types::{Error, etcd};
use tokio::time::sleep;

use super::leader::while_led;
use super::replies::{explained, failure, invalid, key_value, revision, revision_in};
use crate::service::{Caller, Parts};

/// How often a watch reports its progress. A client that continues at another node begins after it, so that a
/// compaction does not end a watch of keys that never change.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);
/// As the end of a range of etcd: there is none.
const NO_END: Bytes = Bytes::from_static(&[0]);

/// Sends the events of a watch. Returns the reply that ends it; `None` if its stream has ended.
pub(super) async fn serve(
    services: &Parts,
    caller: &Caller,
    limits: &Limits,
    mut request: WatchRequest,
    replies: &mut Replies<'_>,
) -> Result<Option<Reply>, ConnectionError> {
    if let Err(exceeded) = limits.check_range(&RangeRequest::new(request.range.clone())) {
        return Ok(Some(invalid(&exceeded)));
    }
    if request.range.end().is_some_and(|end| end <= request.range.start() || end == NO_END) {
        return Ok(Some(invalid(&"the range is empty: its end must be above its start")));
    }
    // Otherwise a node that lags would take earlier writes for new ones.
    if let Err(error) = while_led(services, services.freshness.prepare_read(false)).await {
        return Ok(Some(failure(&error, false)));
    }
    request.from = request.from.map(|from| from.max(Revision(1)));
    let mut responses = pin!(services.watches.watch_shared(caller.clone(), requests(&request)));
    // Longer than an election takes.
    let mut cut_off =
        pin!(services.readiness.without_leader(2 * services.replica.election_timeout()));
    let mut differs = pin!(services.shared.corruption.until_state_differs());
    loop {
        let response = tokio::select! {
            biased;
            error = &mut differs => Err(error),
            () = &mut cut_off => Err(Error::NO_LEADER),
            response = responses.next() => response.unwrap_or(Err(Error::STOPPED)),
        };
        match response {
            Err(error) => return Ok(Some(failure(&error, false))),
            Ok(response) if response.own.canceled => return Ok(Some(end_of(&response.own))),
            Ok(mut response) => {
                let _until_sent = std::mem::take(&mut response.shares);
                if !replies.send(reply_of(response.into_message(), request.from)).await? {
                    return Ok(None);
                }
            }
        }
    }
}

/// The creation of the watch, and then requests for its progress.
fn requests(
    request: &WatchRequest,
) -> impl Stream<Item = Result<etcd::WatchRequest, Error>> + Send + use<> {
    let is_one_key = matches!(request.range, KeyRange::Key(_));
    let create = WatchCreateRequest {
        key: request.range.start().clone(),
        range_end: if is_one_key { Bytes::new() } else { request.range.end().unwrap_or(NO_END) },
        start_revision: request.from.map_or(0, Revision::field),
        prev_kv: request.prev_kv,
        fragment: true,
        ..WatchCreateRequest::default()
    };
    let progress = stream::repeat(()).then(|()| async {
        sleep(PROGRESS_INTERVAL).await;
        Request::ProgressRequest(Empty {})
    });
    let all = stream::iter([Request::CreateRequest(create)]).chain(progress);
    all.map(|request| Ok(etcd::WatchRequest { request: Some(request) }))
}

fn reply_of(response: WatchResponse, from: Option<Revision>) -> Reply {
    let at = revision_in(response.header);
    if response.created {
        return Reply::Watching { from: from.unwrap_or_else(|| at.next()) };
    }
    let event = |event: etcd::Event| Event {
        kind: match event.r#type() {
            EventType::Put => EventKind::Put,
            EventType::Delete => EventKind::Delete,
        },
        kv: key_value(event.kv.unwrap_or_default()),
        prev_kv: event.prev_kv.map(key_value),
    };
    let up_to = (!response.fragment).then_some(at);
    Reply::Events { events: response.events.into_iter().map(event).collect(), up_to }
}

fn end_of(response: &WatchResponse) -> Reply {
    match response.compact_revision {
        0 => Reply::Invalid(explained(&response.cancel_reason)),
        compacted => Reply::Compacted { compact_revision: revision(compacted) },
    }
}
