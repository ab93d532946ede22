//! The events of all keys of one side, a whole revision at a time.

use std::collections::VecDeque;

use prost::Message;
use raft_server_etcd_client::methods::WATCH;
use raft_server_store::etcd_types::STEP_BYTES_MAX;
use raft_server_store::etcd_types::etcd::watch_request::Request;
use raft_server_store::etcd_types::etcd::{Event, WatchCreateRequest, WatchRequest, WatchResponse};

use super::client::{Client, ZERO};
use super::fault::{Fault, Kind};
use super::responses::Responses;

/// The most that the tag and the length of an event take in a step.
const EVENT_PREFIX_BYTES: usize = 6;

/// What one revision has changed.
#[derive(PartialEq, Default, Debug)]
pub(super) struct Changes {
    pub(super) revision: i64,
    pub(super) events: Vec<Event>,
    /// At least their length in a step.
    pub(super) bytes: usize,
}

pub(super) struct Revisions {
    responses: Responses<WatchResponse>,
    received: Received,
}

#[derive(Default)]
struct Received {
    /// Events up to this revision are dropped.
    after: i64,
    complete: VecDeque<Changes>,
    /// The revision that the next fragment may continue.
    open: Option<Changes>,
}

impl Revisions {
    /// Watches the revisions after this one.
    pub(super) async fn after(client: &Client, after: i64) -> Result<Self, Fault> {
        // Not the next one: if that is the compacted revision, some releases of etcd leave out its deletions.
        let create = WatchCreateRequest {
            key: ZERO,
            range_end: ZERO,
            start_revision: after,
            fragment: true,
            ..WatchCreateRequest::default()
        };
        let request = WatchRequest { request: Some(Request::CreateRequest(create)) };
        let responses = client.stream(WATCH, &[request]).await?;
        Ok(Self { responses, received: Received { after, ..Received::default() } })
    }

    /// Waits for the next revision. The future may be dropped at any time.
    pub(super) async fn next(&mut self) -> Result<Changes, Fault> {
        loop {
            if let Some(changes) = self.received.complete.pop_front() {
                return Ok(changes);
            }
            let response = self.responses.expect().await?;
            let (origin, compacted) = (&self.responses.origin, response.compact_revision);
            if compacted > 0 {
                let message =
                    format!("{origin} has compacted its history up to revision {compacted}");
                return Err(Fault::new(Kind::Compacted(compacted), message));
            }
            if response.canceled {
                let message = format!("{origin} has ended the watch: {}", response.cancel_reason);
                return Err(Fault::new(Kind::Connection, message));
            }
            self.received.add(response)?;
        }
    }
}

impl Received {
    fn add(&mut self, response: WatchResponse) -> Result<(), Fault> {
        let ends_revision = !response.fragment && !response.events.is_empty();
        for event in response.events {
            let revision = event.kv.as_ref().map_or(0, |kv| kv.mod_revision);
            if revision <= self.after {
                continue;
            }
            self.complete.extend(self.open.take_if(|open| open.revision != revision));
            let open = self.open.get_or_insert_with(|| Changes { revision, ..Changes::default() });
            open.bytes += EVENT_PREFIX_BYTES + event.encoded_len();
            open.events.push(event);
            if (EVENT_PREFIX_BYTES + open.bytes) as u64 > STEP_BYTES_MAX {
                let message = format!(
                    "revision {revision} changes more than {} MiB: begin again with a new snapshot",
                    STEP_BYTES_MAX >> 20
                );
                return Err(Fault::new(Kind::Lasting, message));
            }
        }
        self.complete.extend(self.open.take_if(|_| ends_revision));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use raft_server_store::etcd_types::etcd::KeyValue;

    use super::*;

    /// The new cluster would take the first fragment for the whole revision, and ignore the rest.
    #[test]
    fn revision_is_complete_only_after_its_last_fragment() {
        let mut received = Received { after: 4, ..Received::default() };
        let mut add = |revisions: &[i64], fragment| {
            let event = |revision: &i64| Event {
                kv: Some(KeyValue { mod_revision: *revision, ..KeyValue::default() }),
                ..Event::default()
            };
            let events = revisions.iter().map(event).collect();
            received.add(WatchResponse { events, fragment, ..WatchResponse::default() }).unwrap();
            received.complete.drain(..).map(|it| (it.revision, it.events.len())).collect::<Vec<_>>()
        };
        assert_eq!(add(&[4, 5, 5, 6], true), [(5, 2)]);
        assert_eq!(add(&[], false), []);
        assert_eq!(add(&[6], true), []);
        assert_eq!(add(&[6, 7], false), [(6, 3), (7, 1)]);
    }
}
