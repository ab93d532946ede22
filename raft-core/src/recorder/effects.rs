//! What a recording keeps of an effect: enough to notice that a replay emits another one.

use alloc::format;

use crate::effect::{Effect, HaltReason};
use crate::event::Event;
use crate::recorded::{Encoder, Recorded, checksum};

/// The names of the variants of [`Effect`], by their number in a digest.
const KINDS: [&str; 12] = [
    "Persist",
    "Send",
    "SendUrgent",
    "FetchEntries",
    "Apply",
    "RestoreSnapshot",
    "Compact",
    "TakeSnapshot",
    "SendSnapshot",
    "Respond",
    "Event",
    "Halt",
];

/// The variant of an effect in 4 bits, and a checksum of its fields in 20. Commands count by their lengths.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct EffectDigest(pub(crate) [u8; 3]);

impl EffectDigest {
    /// `scratch` must write no checksums of commands.
    pub(crate) fn of(effect: &Effect, scratch: &mut Encoder) -> Self {
        scratch.clear();
        let kind = put(effect, scratch);
        let [first, second, third, ..] = checksum(scratch.bytes()).to_le_bytes();
        Self([kind << 4 | first & 0xF, second, third])
    }

    pub(crate) fn kind(self) -> &'static str {
        KINDS.get(usize::from(self.0[0] >> 4)).copied().unwrap_or("unknown")
    }
}

/// Writes the fields, and returns the number of the variant.
fn put(effect: &Effect, to: &mut Encoder) -> u8 {
    let (kind, ()) = match effect {
        Effect::Persist(persist) => (0, persist.put(to)),
        Effect::Send(message) => (1, message.put(to)),
        Effect::SendUrgent(message) => (2, message.put(to)),
        Effect::FetchEntries(fetch) => (3, fetch.put(to)),
        Effect::Apply(committed) => {
            committed.entries().put(to);
            (4, committed.iter().for_each(|entry| entry.request.put(to)))
        }
        Effect::RestoreSnapshot(last) => (5, last.put(to)),
        Effect::Compact(last) => (6, last.put(to)),
        Effect::TakeSnapshot => (7, ()),
        Effect::SendSnapshot(message) => (8, message.put(to)),
        Effect::Respond(response) => (9, response.put(to)),
        Effect::Event(Event::ApplyFailed { index, reason: _ }) => (10, index.put(to)),
        Effect::Event(event) => (10, to.raw(format!("{event:?}").as_bytes())),
        Effect::Halt(HaltReason::ApplyFailed { index, reason: _ }) => (11, index.put(to)),
    };
    kind
}
