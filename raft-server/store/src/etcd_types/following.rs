//! What the service, the store and the command line agree on about a cluster that follows a source.

use prost::Message;
use raft_server_protocol::space::SpaceUse;
use ring::digest::{SHA256, digest};

use super::error::{Code, Error};
use super::generated::follow::step::Action;
use super::generated::follow::{Part, Step};

/// The longest part of a step. The etcd port takes it whatever its limit for requests is.
pub const PART_BYTES_MAX: usize = 448 << 10;
/// The longest step, and so the most that one revision of the source may change. A part of the rules of version 4.
pub const STEP_BYTES_MAX: u64 = 256 << 20;

impl Step {
    /// The parts in which it is sent.
    pub fn parts(&self) -> Vec<Part> {
        Self::split(self.encode_to_vec())
    }

    /// The parts of the step with these encoded `Events`. Decoded, small events take several times the memory.
    pub fn parts_of_events(events: &[u8]) -> Vec<Part> {
        const KEY_OF_EVENTS: u8 = 0x0a;
        let mut step = vec![KEY_OF_EVENTS];
        prost::encode_length_delimiter(events.len(), &mut step).expect("a vector grows");
        step.extend_from_slice(events);
        Self::split(step)
    }

    fn split(step: Vec<u8>) -> Vec<Part> {
        let bytes = bytes::Bytes::from(step);
        let digest = bytes::Bytes::copy_from_slice(digest(&SHA256, &bytes).as_ref());
        let part = |offset: usize| Part {
            digest: digest.clone(),
            step_bytes: bytes.len() as u64,
            offset: offset as u64,
            bytes: bytes.slice(offset..bytes.len().min(offset + PART_BYTES_MAX)),
        };
        (0..bytes.len()).step_by(PART_BYTES_MAX).map(part).collect()
    }
}

impl Part {
    /// Where the next part begins.
    pub(crate) fn end(&self) -> u64 {
        self.offset.saturating_add(self.bytes.len() as u64)
    }

    /// What it does to the disk, for a node that is short of space.
    pub fn space_use(&self) -> SpaceUse {
        const SHORT_BYTES: u64 = 32;
        let is_short = self.offset == 0 && self.end() == self.step_bytes.min(SHORT_BYTES);
        let step = is_short.then(|| Step::decode(self.bytes.clone()).ok()).flatten();
        match step.and_then(|step| step.action) {
            Some(Action::Compact(_) | Action::Compared(_) | Action::Differs(_)) => {
                SpaceUse::Compacts
            }
            Some(_) | None => SpaceUse::Writes,
        }
    }
}

impl Error {
    /// The refusal of a client's write before the cut-over.
    pub fn following() -> Self {
        const TEXT: &str = "this cluster follows another one, and takes no writes until `raft-server import \
                            --finish`";
        Self::new(Code::FailedPrecondition, TEXT)
    }

    /// The refusal of a step after it.
    pub fn not_following() -> Self {
        const TEXT: &str = "this cluster follows no other one: its cut-over is finished, or its members were not \
                            imported with --follow";
        Self::new(Code::FailedPrecondition, TEXT)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::etcd_types::etcd::Event;
    use crate::etcd_types::follow::Events;

    /// Commands of several releases may send the parts of one step together.
    #[test]
    fn encoded_events_give_the_parts_of_their_step() {
        let events = Events { events: vec![Event::default(); 100] };
        let parts = Step::parts_of_events(&events.encode_to_vec());
        assert_eq!(parts, Step { action: Some(Action::Events(events)) }.parts());
    }
}
