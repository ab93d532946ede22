//! Messages on their way to a stream.

use std::ptr;
use std::sync::{Arc, Mutex, OnceLock, PoisonError, Weak};

use bytes::Bytes;
use raft_core::{Body, Entries, Entry, Message, Payload, wire};

/// A message to encode. Appends to several followers share their entries in the encoded form.
#[derive(Debug)]
pub(crate) struct Outgoing {
    pub(crate) message: Message,
    entries: Option<Arc<SharedEntries>>,
}

/// The entries of appends to several followers.
#[derive(Debug)]
struct SharedEntries {
    entries: Entries,
    encoded: OnceLock<Vec<u8>>,
}

/// The entries that were sent last, while an append with them waits for a stream.
#[derive(Default, Debug)]
pub(crate) struct LastEntries(Mutex<Weak<SharedEntries>>);

impl LastEntries {
    /// Prepares a message to be sent. A leader sends the same entries to its followers one after another.
    pub(crate) fn outgoing(&self, message: Message) -> Outgoing {
        let entries = if let Body::AppendEntries(append) = message.body()
            && append.entries().len() >= SHARED_ENTRIES_MIN
            && !append.entries().iter().any(is_large)
        {
            Some(self.share(append.entries()))
        } else {
            None
        };
        Outgoing { message, entries }
    }

    fn share(&self, entries: &Entries) -> Arc<SharedEntries> {
        let mut last = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        match last.upgrade() {
            // Two runs of entries at the same place are the same ones: the first is still in memory.
            Some(shared) if ptr::eq(shared.entries.as_slice(), entries.as_slice()) => shared,
            Some(_) | None => {
                let entries = entries.clone();
                let shared = Arc::new(SharedEntries { entries, encoded: OnceLock::new() });
                *last = Arc::downgrade(&shared);
                shared
            }
        }
    }
}

impl Outgoing {
    /// Appends the encoded message to a buffer, except for its large commands. `left_out` gets each of those, with its
    /// position.
    pub(crate) fn encode(&self, buffer: &mut Vec<u8>, left_out: impl FnMut(usize, &Bytes)) {
        if let (Body::AppendEntries(append), Some(shared)) = (self.message.body(), &self.entries) {
            let encoded = shared.encoded.get_or_init(|| {
                let mut encoded = Vec::with_capacity(weight(&self.message));
                wire::encode_entries(&shared.entries, &mut encoded);
                encoded
            });
            buffer.reserve(weight(&self.message));
            wire::encode_around(&self.message, append, encoded, buffer);
        } else {
            buffer.reserve(weight(&self.message).min(LARGE_BYTES_MIN));
            wire::encode_without_large(&self.message, LARGE_BYTES_MIN, buffer, left_out);
        }
    }
}

fn is_large(entry: &Entry) -> bool {
    matches!(&entry.payload, Payload::Command(command) if command.len() >= LARGE_BYTES_MIN)
}

/// About how many bytes a message occupies, in memory and on the wire.
pub(crate) fn weight(message: &Message) -> usize {
    let entries_bytes = message.body().weight_bytes();
    ENVELOPE_BYTES.saturating_add(usize::try_from(entries_bytes).unwrap_or(usize::MAX))
}

/// What counts for a message in addition to its entries.
pub(crate) const ENVELOPE_BYTES: usize = 128;
/// Shorter commands are copied: for each packet, quinn searches all pieces that are not acknowledged.
const LARGE_BYTES_MIN: usize = 8 * 1024;
/// Fewer entries are encoded for each follower: that costs less than memory of their own.
const SHARED_ENTRIES_MIN: usize = 4;

#[cfg(test)]
pub(crate) mod tests {
    use raft_core::{
        AppendEntries, ClusterId, GroupId, Incarnation, LogId, LogIndex, LogSlice, NodeId, Round,
        Rpc, Term,
    };

    use super::*;

    fn entries() -> Entries {
        let id = |index| LogId::new(Term(1), LogIndex(index));
        (1..=10).map(|index| Entry::command(id(index), Bytes::from_static(b"command"))).collect()
    }

    pub(crate) fn append(to: u64, entries: Entries) -> Message {
        let slice = LogSlice::new(LogId::ORIGIN, entries).unwrap();
        let request = AppendEntries { slice, commit: LogIndex(0), round: Round(to) };
        Message {
            cluster: ClusterId(1),
            group: GroupId(0),
            from: NodeId(1),
            from_incarnation: Incarnation(1),
            to: NodeId(to),
            to_incarnation: None,
            rpc: Rpc::new(Term(1), Body::AppendEntries(request)).unwrap(),
        }
    }

    #[test]
    fn entries_for_several_followers_are_encoded_once() {
        let (last, entries, equal) = (LastEntries::default(), entries(), entries());
        let outgoing = [append(2, entries.clone()), append(3, entries), append(4, equal)]
            .map(|message| last.outgoing(message));
        for outgoing in &outgoing {
            let (mut bytes, mut expected) = (Vec::new(), Vec::new());
            outgoing.encode(&mut bytes, |_, _| panic!("no command is large"));
            wire::encode(&outgoing.message, &mut expected);
            assert_eq!(bytes, expected);
        }
        let [first, second, other] = outgoing.each_ref().map(|outgoing| {
            let shared = outgoing.entries.as_ref().expect("ten entries are shared");
            shared.encoded.get().expect("the message was encoded").as_ptr()
        });
        assert_eq!(first, second);
        assert_ne!(first, other, "equal entries in other memory are others");
        drop(outgoing);
        assert!(last.0.lock().unwrap().upgrade().is_none(), "nothing stays in memory");
    }
}
