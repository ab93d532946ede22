//! Responses whose events are encoded once for all watches that receive them.

use std::sync::{Arc, OnceLock};

use prost::Message;
use prost::encoding::message;
use raft_server_port::budgets::Share;
use raft_server_store::etcd_types::etcd::{Event, WatchResponse};

/// The number of the field `events`, which is the last one of a response.
const EVENTS_FIELD: u32 = 11;
/// The encoding of longer events is not kept: it would count for no budget, and a copy of it saves little.
const KEPT_BYTES_MAX: usize = 4 << 10;

/// All events of one revision for some watches.
#[derive(Debug)]
pub(crate) struct SharedEvents {
    pub(crate) list: Vec<Arc<Event>>,
    /// Their length as fields of a response.
    pub(crate) bytes: usize,
    pub(crate) memory: usize,
    encoded: OnceLock<Vec<u8>>,
}

/// A response of a stream of watches.
#[derive(Debug)]
pub(crate) struct SharedResponse {
    /// All but the shared events.
    pub(crate) own: WatchResponse,
    shared: Option<Arc<SharedEvents>>,
    /// Set in the last response of large events. They count for these budgets until it is sent.
    pub(crate) shares: Vec<Share>,
}

impl SharedEvents {
    pub(crate) fn new(list: Vec<Arc<Event>>) -> Arc<Self> {
        let bytes = list.iter().map(|event| message::encoded_len(EVENTS_FIELD, &**event)).sum();
        let memory = size_of::<Self>() + list.len() * size_of::<(Event, [usize; 3])>() + bytes;
        Arc::new(Self { list, bytes, memory, encoded: OnceLock::new() })
    }

    fn append_to(&self, out: &mut Vec<u8>) {
        let encode = |out: &mut Vec<u8>| {
            self.list.iter().for_each(|event| message::encode(EVENTS_FIELD, &**event, out));
        };
        if self.bytes > KEPT_BYTES_MAX {
            return encode(out);
        }
        out.extend_from_slice(self.encoded.get_or_init(|| {
            let mut encoded = Vec::with_capacity(self.bytes);
            encode(&mut encoded);
            encoded
        }));
    }
}

impl SharedResponse {
    pub(crate) const fn new(own: WatchResponse, events: Arc<SharedEvents>) -> Self {
        Self { own, shared: Some(events), shares: Vec::new() }
    }

    pub(crate) fn events(&self) -> usize {
        self.own.events.len() + self.shared.as_ref().map_or(0, |shared| shared.list.len())
    }

    /// The length of the whole message.
    pub(crate) fn encoded_len(&self) -> usize {
        self.own.encoded_len() + self.shared.as_ref().map_or(0, |shared| shared.bytes)
    }

    /// Appends the encoding of the whole message.
    pub(crate) fn append_to(&self, out: &mut Vec<u8>) {
        self.own.encode_raw(out);
        self.shared.iter().for_each(|shared| shared.append_to(out));
    }

    pub(crate) fn into_message(mut self) -> WatchResponse {
        let shared = self.shared.iter().flat_map(|shared| &shared.list);
        self.own.events.extend(shared.map(|event| Event::clone(event)));
        self.own
    }
}

/// The memory of an event, approximately.
pub(crate) fn memory_of(event: &Event) -> usize {
    size_of::<Event>() + event.encoded_len()
}

impl From<WatchResponse> for SharedResponse {
    fn from(own: WatchResponse) -> Self {
        Self { own, shared: None, shares: Vec::new() }
    }
}

#[cfg(test)]
mod tests {
    use prost::Message;
    use raft_server_store::etcd_types::etcd::KeyValue;

    use super::*;

    #[test]
    fn parts_are_the_encoding_of_the_whole_message() {
        for length in [0, 1, KEPT_BYTES_MAX] {
            let kv = |key: &'static str| KeyValue {
                key: key.into(),
                value: vec![7; length].into(),
                ..KeyValue::default()
            };
            let event = |key| Arc::new(Event { kv: Some(kv(key)), ..Event::default() });
            let events = SharedEvents::new(vec![event("a"), event("b")]);
            for watch_id in [0, 300] {
                let own = WatchResponse { watch_id, ..WatchResponse::default() };
                let response = SharedResponse::new(own, Arc::clone(&events));
                let mut parts = Vec::new();
                response.append_to(&mut parts);
                assert_eq!(response.encoded_len(), parts.len());
                assert_eq!(parts, response.into_message().encode_to_vec());
            }
            assert_eq!(events.encoded.get().is_some(), length < KEPT_BYTES_MAX);
        }
    }
}
