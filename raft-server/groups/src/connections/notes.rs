//! What hosts send each other beside the messages of groups. The format is in docs/internals/peer-protocol.md.

use std::collections::BTreeMap;
use std::time::Duration;

use raft_core::ports::{HOST_MESSAGE_BYTES_MAX, NotSent, PeerRefusal};
use raft_core::{GroupId, Incarnation, LogIndex, NodeId};
use raft_server_node::StatedRoles;
use raft_server_node::hosted::SpaceLevel;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::rate::Rate;
use crate::watch::{SleepPoint, WatchNote};

/// The first byte of a host message with notes. No host message of a single node has it.
const TAG: u8 = 100;
/// A host message takes no further note once it is this long, and so many wait for one peer.
const FRAME_BYTES: usize = 64 << 10;
const FRAMES_MAX: usize = 32;
/// Each host message takes one of 30 streams of QUIC for a round trip. At this rate they suffice for 400 ms.
const FRAME_INTERVAL: Duration = Duration::from_millis(20);
const FRAME_BURST: u32 = 8;

/// Variants keep their positions; new ones are appended.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) enum Note {
    Watch(WatchNote),
    /// A host message of the node of this group.
    ForGroup(GroupId, Vec<u8>),
    /// The sender has created this group as one of its founders.
    Founded(GroupId),
    /// An encoded request for a vote in the first election of a group, with the bootstrap fingerprint of its candidate.
    FirstVote(u64, Vec<u8>),
    /// The member of this group at the sender drops the messages of the receiver.
    Refused(GroupId, PeerRefusal),
    /// The sender supports leaderships and answers markers. It precedes each beacon.
    Liveness,
    /// The sender leads this group, and asks the member with this incarnation for its support. True for a witness.
    Offer(GroupId, SleepPoint, Option<Incarnation>, bool),
    /// The sender does not run the member that this offer names.
    Absent(GroupId, SleepPoint),
    /// The marker with this position has arrived.
    Marker(u64),
    /// An encoded note between the shards of two hosts.
    Shards(Vec<u8>),
    /// The space on the disk of the sender's log. It precedes each beacon.
    Space(SpaceLevel),
    /// Asks whether the receiver runs this group as an ordinary group.
    Probe(GroupId),
    /// The sender runs this group, which is not a shard, and has applied this entry.
    Runs(GroupId, LogIndex),
    /// The sender has this committed entry in its log. It precedes each `Runs`.
    Stored(GroupId, LogIndex),
    /// The roles at the sender's port for operators.
    Roles(StatedRoles),
}

/// The host messages that wait for the transport, by peer.
#[derive(Debug, Default)]
pub(super) struct Frames {
    waiting: BTreeMap<NodeId, Vec<Vec<u8>>>,
    rate: Rate,
}

impl Frames {
    pub(super) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    /// Takes all host messages, or none if that would exceed their rate.
    pub(super) fn take_due(&mut self, now: Instant) -> BTreeMap<NodeId, Vec<Vec<u8>>> {
        let is_due = !self.is_empty() && self.rate.admit(now, FRAME_INTERVAL, FRAME_BURST);
        if is_due { std::mem::take(&mut self.waiting) } else { BTreeMap::new() }
    }

    pub(super) fn push(&mut self, to: NodeId, note: &Note) -> Result<(), NotSent> {
        const INVARIANT: &str = "postcard supports these types";
        let note = postcard::to_allocvec(note).expect(INVARIANT);
        let note = postcard::to_allocvec(&note).expect(INVARIANT);
        if note.len() >= HOST_MESSAGE_BYTES_MAX {
            return Err(NotSent::Unsupported);
        }
        let frames = self.waiting.entry(to).or_default();
        let is_full = frames.len() >= FRAMES_MAX;
        match frames.last_mut().filter(|last| last.len() + note.len() <= FRAME_BYTES) {
            Some(last) => last.extend(note),
            None if is_full => return Err(NotSent::Unreachable),
            None => frames.push([&[TAG][..], &note].concat()),
        }
        Ok(())
    }
}

/// The notes in a host message. Those of a later release are skipped.
pub(super) fn decode(payload: &[u8]) -> impl Iterator<Item = Note> {
    let mut rest = payload.strip_prefix(&[TAG]).unwrap_or_default();
    let encoded = std::iter::from_fn(move || {
        let note: &[u8];
        (note, rest) = postcard::take_from_bytes(rest).ok()?;
        Some(note)
    });
    encoded.filter_map(|note| postcard::from_bytes(note).ok())
}

#[cfg(test)]
mod tests {
    use raft_core::{Prng, Term};

    use super::*;
    use crate::watch::{Beacon, SleepPoint};

    const PEER: NodeId = NodeId(2);

    fn samples() -> [(Note, &'static [u8]); 13] {
        let (group, point) = (GroupId(7), SleepPoint { term: Term(2), last: LogIndex(9) });
        let beacon =
            Beacon { hears_you: true, connected: vec![PEER], leading: 5, followed: vec![6] };
        [
            (Note::Watch(WatchNote::Beacon(beacon)), &[0, 0, 1, 1, 2, 5, 1, 6]),
            (Note::Watch(WatchNote::Sleep(group, point)), &[0, 1, 7, 2, 9]),
            (Note::Watch(WatchNote::Wake(group)), &[0, 2, 7]),
            (Note::Watch(WatchNote::Sleepers(4, vec![(group, point)])), &[0, 3, 4, 1, 7, 2, 9]),
            (Note::ForGroup(group, vec![8]), &[1, 7, 1, 8]),
            (Note::Founded(group), &[2, 7]),
            (Note::FirstVote(3, vec![8]), &[3, 3, 1, 8]),
            (Note::Refused(group, PeerRefusal::OtherBootstrap), &[4, 7, 2]),
            (Note::Space(SpaceLevel::Exhausted), &[10, 2]),
            (Note::Probe(group), &[11, 7]),
            (Note::Runs(group, LogIndex(9)), &[12, 7, 9]),
            (Note::Stored(group, LogIndex(9)), &[13, 7, 9]),
            (Note::Roles(StatedRoles::Digest(5)), &[14, 1, 5]),
        ]
    }

    fn frame_of(notes: impl IntoIterator<Item = Note>) -> Vec<u8> {
        let mut frames = Frames::default();
        notes.into_iter().for_each(|note| frames.push(PEER, &note).unwrap());
        frames.waiting[&PEER].concat()
    }

    /// Later releases must read these bytes.
    #[test]
    fn notes_have_the_documented_bytes() {
        for (note, bytes) in samples() {
            let frame = [&[TAG, u8::try_from(bytes.len()).unwrap()], bytes].concat();
            assert_eq!(frame_of([note.clone()]), frame);
            assert_eq!(decode(&frame).collect::<Vec<_>>(), [note]);
        }
    }

    #[test]
    fn note_of_a_later_release_hides_no_other() {
        let notes: Vec<_> = decode(&[TAG, 2, 99, 1, 2, 2, 7]).collect();
        assert_eq!(notes, [Note::Founded(GroupId(7))]);
    }

    #[test]
    fn altered_host_message_keeps_the_notes_before_the_change() {
        let frame = frame_of(samples().map(|(note, _)| note));
        let mut prng = Prng::new(1);
        for _ in 0..10_000 {
            let mut altered = frame.clone();
            altered[10 + prng.index_below(frame.len() - 10)] = prng.next_u64().to_le_bytes()[0];
            assert_eq!(decode(&altered).collect::<Vec<_>>().first(), Some(&samples()[0].0));
        }
    }

    #[test]
    fn what_waits_for_a_peer_is_bounded() {
        let mut frames = Frames::default();
        let note = |bytes| Note::ForGroup(GroupId(1), vec![0; bytes]);
        assert_eq!(frames.push(PEER, &note(HOST_MESSAGE_BYTES_MAX)), Err(NotSent::Unsupported));
        (0..FRAMES_MAX).for_each(|_| frames.push(PEER, &note(FRAME_BYTES)).unwrap());
        assert_eq!(frames.push(PEER, &note(1)), Err(NotSent::Unreachable));
        assert_eq!(frames.push(NodeId(3), &note(1)), Ok(()));
    }
}
