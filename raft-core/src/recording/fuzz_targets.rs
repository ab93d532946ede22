//! What the reader of recordings does with any bytes: it returns, within its bounds.
//!
//! The test of this module calls these functions with altered samples, and `raft-testkit/fuzz` with the inputs of a
//! coverage-guided fuzzer.

use alloc::vec;
use alloc::vec::Vec;

use bytes::Bytes;

use super::calls::{Blocks, Calls};
use super::{Cause, Label, read};
use crate::recorded::{FORMAT, StandIns};
use crate::recorder::Frames;
use crate::wire::fuzz_targets::Target;
use crate::{
    ClusterId, Config, GroupId, Identity, Incarnation, Input, LogIndex, Membership, Node, NodeId,
    PersistId, Proposal, Recovered, RequestId, Settings, Timestamp,
};

const STAND_IN_BYTES_MAX: usize = 256 << 10;

/// All functions of this module.
pub const ALL: &[Target] = &[("recording", file, files), ("recording_block", block, blocks)];

fn file(bytes: &[u8]) {
    let Ok(contents) = read(Bytes::copy_from_slice(bytes)) else { return };
    for part in contents.parts {
        drop(part.after_segments(1));
        part.open_within(STAND_IN_BYTES_MAX)
            .into_iter()
            .for_each(|(_, calls)| calls.for_each(drop));
    }
}

/// A block without its frame, whose checksum would keep altered bytes from the decoder.
fn block(bytes: &[u8]) {
    let blocks = Blocks { all: [Bytes::copy_from_slice(bytes)].into(), first: 0, format: FORMAT };
    Calls::of(blocks, StandIns::new(STAND_IN_BYTES_MAX)).for_each(drop);
}

/// A node that becomes the leader and takes commands, with checkpoints of each role.
fn files() -> Vec<Vec<u8>> {
    let (cluster, group, node, incarnation) = (ClusterId(7), GroupId(0), NodeId(1), Incarnation(1));
    let config =
        Config::new(Identity { cluster, group, node, incarnation }, 1, Settings::default());
    let mut membership = Membership::of_voters([node]);
    membership.learners.insert(NodeId(2));
    let recovered =
        Recovered { memberships: vec![(LogIndex::ZERO, membership)], ..Recovered::default() };
    let node = Node::new(config.expect("the default settings"), recovered, Timestamp(0));
    let mut node = node.expect("a valid membership");
    let proposal = |id| Proposal { id: RequestId(id), command: Bytes::from_static(b"command") };
    let inputs = [
        Input::Tick,
        Input::Persisted(PersistId(1)),
        Input::Propose(vec![proposal(1), proposal(2)]),
        Input::Persisted(PersistId(2)),
    ];
    let label = Label { cause: Cause::Request, now: Timestamp(0), unix_time: None };
    let record = |input| {
        node.start_recording(1 << 20);
        node.step(node.deadline(), input, &mut Vec::new());
        node.recording(label).expect("it records").to_vec()
    };
    inputs.into_iter().map(record).collect()
}

fn blocks() -> Vec<Vec<u8>> {
    let frames = files().into_iter().flat_map(|file| Frames::of(file.into()).skip(1));
    frames.map(|(_, content)| content.to_vec()).collect()
}

#[cfg(test)]
mod tests {
    #[test]
    fn altered_recordings_are_read_within_bounds() {
        let measure = |run: &mut dyn FnMut()| allocation_counter::measure(run).bytes_max;
        raft_testkit::altered::check(super::ALL, 20_000, measure);
    }
}
