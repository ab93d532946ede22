//! The events of all keys of one side, a whole revision at a time.
//!
//! The watch asks for no fragments: the time that etcd takes for one grows with the square of its events. So a response
//! has up to a thousand revisions, and is decoded while it arrives.

use std::collections::VecDeque;

use prost::Message;
use raft_server_etcd_client::methods::WATCH;
use raft_server_operations::terminal::stderr::note;
use raft_server_store::etcd_types::STEP_BYTES_MAX;
use raft_server_store::etcd_types::etcd::watch_request::Request;
use raft_server_store::etcd_types::etcd::{WatchCreateRequest, WatchRequest, WatchResponse};
use raft_server_store::etcd_types::follow::Events;

use super::client::{Client, ZERO};
use super::fault::{Fault, Kind};
use super::responses::Responses;

/// The most that the tag and the length of the events take in a step.
pub(super) const PREFIX_BYTES: usize = 6;

/// What one revision has changed.
#[derive(Debug)]
pub(super) struct Changes {
    pub(super) revision: i64,
    /// Encoded `Events`. Those of several revisions may be concatenated.
    pub(super) events: Vec<u8>,
}

pub(super) struct Revisions<'a> {
    client: &'a Client,
    /// `None` until the watch is created.
    responses: Option<Responses<WatchResponse>>,
    /// How often the watch has timed out in a row while its member had later revisions.
    silences: u32,
    received: Received,
}

#[derive(Default)]
struct Received {
    /// The newest revision that is complete. Events up to it are dropped.
    after: i64,
    complete: VecDeque<Changes>,
    /// The revision that the next fields or the next fragment may continue.
    open: Option<Changes>,
    /// What the fields of the present response have shown so far.
    has_events: bool,
    is_fragment: bool,
    is_canceled: bool,
    /// The revision after which a response was too long for the member to send in one piece.
    fragments_after: Option<i64>,
}

impl<'a> Revisions<'a> {
    /// The revisions after this one.
    pub(super) fn after(client: &'a Client, after: i64) -> Self {
        let received = Received { after, ..Received::default() };
        Self { client, responses: None, silences: 0, received }
    }

    /// Waits for the next revision. The future may be dropped at any time.
    pub(super) async fn next(&mut self) -> Result<Changes, Fault> {
        loop {
            if let Some(changes) = self.received.complete.pop_front() {
                return Ok(changes);
            }
            let Some(responses) = &mut self.responses else {
                let requests = [self.received.begin_watch()];
                self.responses = Some(self.client.stream(WATCH, &requests).await?);
                continue;
            };
            match responses.expect_fields().await {
                Ok((fields, is_last)) => {
                    self.received.check_continues(&responses.origin, &fields, is_last)?;
                    self.silences = 0;
                    if self.received.add(fields, is_last)? && self.received.leaves_fragments() {
                        self.responses = None;
                    }
                }
                Err(fault) if fault.kind == Kind::Silent => {
                    let origin = responses.origin.clone();
                    self.on_silence(&origin).await?;
                }
                Err(fault)
                    if fault.kind == Kind::TooLong && self.received.fragments_after.is_none() =>
                {
                    note(format_args!("{fault}; asking for these events in fragments"));
                    self.received.fragments_after = Some(self.received.after);
                    self.responses = None;
                }
                Err(fault) => return Err(fault),
            }
        }
    }

    /// Keeps a watch that has nothing to send. A new one would make the member send its newest revision again.
    async fn on_silence(&mut self, origin: &str) -> Result<(), Fault> {
        let (newest, after) = (self.client.revision().await?, self.received.after);
        if newest <= after {
            return Ok(());
        }
        self.silences += 1;
        let message = format!(
            "{origin} sends no events after revision {after}, although its cluster is at revision {newest}"
        );
        if self.client.stalls.gives_up(after, self.silences) {
            return Err(Fault::new(Kind::Silent, message));
        }
        note(format_args!("{message}; still waiting"));
        Ok(())
    }
}

impl Received {
    /// Forgets what is incomplete, and returns the request for the rest.
    fn begin_watch(&mut self) -> WatchRequest {
        (self.open, self.has_events, self.is_fragment) = (None, false, false);
        // Not the next one: if that is the compacted revision, some releases of etcd leave out its deletions.
        let create = WatchCreateRequest {
            key: ZERO,
            range_end: ZERO,
            start_revision: self.after,
            fragment: self.fragments_after.is_some(),
            ..WatchCreateRequest::default()
        };
        WatchRequest { request: Some(Request::CreateRequest(create)) }
    }

    /// Fails if the member has ended the watch. The fields that say why follow `canceled`.
    fn check_continues(
        &mut self,
        origin: &str,
        fields: &WatchResponse,
        is_last: bool,
    ) -> Result<(), Fault> {
        let compacted = fields.compact_revision;
        if compacted > 0 {
            let message = format!("{origin} has compacted its history up to revision {compacted}");
            return Err(Fault::new(Kind::Compacted(compacted), message));
        }
        self.is_canceled |= fields.canceled;
        if self.is_canceled && is_last {
            let message = format!("{origin} has ended the watch: {}", fields.cancel_reason);
            return Err(Fault::new(Kind::Connection, message));
        }
        Ok(())
    }

    /// Returns whether these fields end a response with events, or its last fragment.
    fn add(&mut self, fields: WatchResponse, is_last: bool) -> Result<bool, Fault> {
        self.has_events |= !fields.events.is_empty();
        self.is_fragment |= fields.fragment;
        for event in fields.events {
            let revision = event.kv.as_ref().map_or(0, |kv| kv.mod_revision);
            if revision <= self.after {
                continue;
            }
            if self.open.as_ref().is_some_and(|open| open.revision != revision) {
                self.end_revision();
            }
            let open = self.open.get_or_insert_with(|| Changes { revision, events: Vec::new() });
            Events { events: vec![event] }.encode(&mut open.events).expect("a vector grows");
            if (PREFIX_BYTES + open.events.len()) as u64 > STEP_BYTES_MAX {
                let message = format!(
                    "revision {revision} changes more than {} MiB: begin again with a new snapshot",
                    STEP_BYTES_MAX >> 20
                );
                return Err(Fault::new(Kind::Lasting, message));
            }
        }
        let ends_revision = is_last && self.has_events && !self.is_fragment;
        if ends_revision {
            self.end_revision();
        }
        if is_last {
            (self.has_events, self.is_fragment) = (false, false);
        }
        Ok(ends_revision)
    }

    fn end_revision(&mut self) {
        if let Some(changes) = self.open.take() {
            self.after = changes.revision;
            self.complete.push_back(changes);
        }
    }

    /// Whether fragments were asked for, and are no longer needed.
    fn leaves_fragments(&mut self) -> bool {
        self.fragments_after.take_if(|revision| *revision < self.after).is_some()
    }
}

#[cfg(test)]
mod tests {
    use raft_server_store::etcd_types::etcd::{Event, KeyValue};

    use super::*;

    /// Returns the revisions that become complete, with the numbers of their events.
    fn add(
        to: &mut Received,
        revisions: &[i64],
        fragment: bool,
        is_last: bool,
    ) -> Vec<(i64, usize)> {
        let event = |revision: &i64| Event {
            kv: Some(KeyValue { mod_revision: *revision, ..KeyValue::default() }),
            ..Event::default()
        };
        let events = revisions.iter().map(event).collect();
        to.add(WatchResponse { events, fragment, ..WatchResponse::default() }, is_last).unwrap();
        let count =
            |it: Changes| (it.revision, Events::decode(&it.events[..]).unwrap().events.len());
        to.complete.drain(..).map(count).collect()
    }

    /// The new cluster would take the first fragment for the whole revision, and ignore the rest.
    #[test]
    fn revision_is_complete_only_after_its_last_fragment() {
        let received = &mut Received { after: 4, ..Received::default() };
        assert_eq!(add(received, &[4, 5, 5, 6], true, true), [(5, 2)]);
        assert_eq!(add(received, &[], false, true), []);
        assert_eq!(add(received, &[6], true, true), []);
        assert_eq!(add(received, &[6, 7], false, true), [(6, 3), (7, 1)]);
    }

    /// Only the first fields of a fragment say that it is one.
    #[test]
    fn revision_is_complete_only_after_the_last_fields_of_its_response() {
        let received = &mut Received { after: 4, ..Received::default() };
        assert_eq!(add(received, &[5], true, false), []);
        assert_eq!(add(received, &[5], false, true), []);
        assert_eq!(add(received, &[5, 6], false, false), [(5, 3)]);
        assert_eq!(add(received, &[6], false, false), []);
        assert_eq!(add(received, &[], false, true), [(6, 2)]);
    }

    /// etcd takes minutes for the fragments of one large deletion.
    #[test]
    fn watch_asks_for_fragments_only_until_it_has_passed_a_response_that_was_too_long() {
        let begin = |received: &mut Received| {
            let Some(Request::CreateRequest(create)) = received.begin_watch().request else {
                panic!("no watch is created")
            };
            (create.start_revision, create.fragment)
        };
        let received = &mut Received { after: 4, ..Received::default() };
        assert_eq!(begin(received), (4, false));
        assert_eq!(add(received, &[5, 6], false, false), [(5, 1)]);
        received.fragments_after = Some(5);
        assert_eq!(begin(received), (5, true));
        assert_eq!(add(received, &[5], false, true), []);
        assert!(!received.leaves_fragments());
        assert_eq!(add(received, &[6], false, true), [(6, 1)]);
        assert!(received.leaves_fragments());
        assert_eq!(begin(received), (6, false));
    }
}
