//! The ring of the calls of a node.
//!
//! It consists of segments, each a checkpoint and the blocks of calls after it. The oldest segment is dropped as a whole.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use bytes::Bytes;

use super::effects::EffectDigest;
use super::file::{Block, BlockKind, Header, Recording};
use super::label::Label;
use super::notes::Notes;
use crate::effect::Effect;
use crate::input::Input;
use crate::recorded::{Encoder, Recorded, checksum, recorded};
use crate::state::Retention;
use crate::types::{Identity, LogIndex, NodeId, Term, Timestamp};

/// So many segments fill the ring.
const SEGMENTS: usize = 8;
/// A block ends with the call that reaches this length. Taking a recording copies the last block.
const BLOCK_BYTES: usize = 32 << 10;

/// The first byte of a call. The time since the previous call follows, and then the arguments.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Tag {
    /// After the input: the number of effects and their digests. They are missing if the step has not returned.
    Step,
    Resume,
    LimitMessages,
    /// `limit_log_for_snapshots` and `retain_log`.
    LimitLog,
    Wake,
    ReleaseEntries,
    AnnounceCommit,
    ReleaseSpareEntries,
    Vouch,
    PostponeHeartbeat,
}

recorded!(
    enum Tag {
        Step,
        Resume,
        LimitMessages,
        LimitLog,
        Wake,
        ReleaseEntries,
        AnnounceCommit,
        ReleaseSpareEntries,
        Vouch,
        PostponeHeartbeat,
    }
);

/// The arguments of [`Tag::LimitLog`].
pub(crate) type LogLimits = (Option<u64>, Vec<Retention>);

/// Records the calls of one node.
#[derive(Clone, Debug)]
pub(crate) struct Recorder {
    bytes_max: usize,
    run: u64,
    /// The last one grows.
    segments: VecDeque<Segment>,
    /// Of all segments.
    bytes: usize,
    /// The block that calls are written to, and its number.
    block: Encoder,
    block_number: u64,
    /// The time of the last call.
    now: Timestamp,
    /// As the recording has them. A host sets them far more often than they change.
    log_limits: LogLimits,
    scratch: Encoder,
    pub(crate) notes: Notes,
}

#[derive(Clone, Debug)]
struct Segment {
    /// The first one is the checkpoint.
    blocks: Vec<Bytes>,
    bytes: usize,
}

impl Recorder {
    /// A recorder that needs a checkpoint before its first call. `state` tells this process from others of the node.
    pub(crate) fn new(
        bytes_max: usize,
        now: Timestamp,
        log_limits: LogLimits,
        state: &[u8],
    ) -> Self {
        Self {
            bytes_max,
            run: checksum(state),
            segments: VecDeque::new(),
            bytes: 0,
            block: Encoder::new(Some(LogIndex::ZERO)),
            block_number: 0,
            now,
            log_limits,
            scratch: Encoder::new(None),
            notes: Notes::default(),
        }
    }

    /// Whether the last segment is full. Its calls take at least as much as its checkpoint, so that a large state costs a
    /// bounded time for each call.
    #[inline]
    pub(crate) fn needs_checkpoint(&self) -> bool {
        self.segments.back().is_none_or(|last| {
            let checkpoint = last.blocks.first().map_or(0, Bytes::len);
            last.bytes >= (self.bytes_max / SEGMENTS).max(2 * checkpoint)
        })
    }

    /// Begins a segment with the encoded state of the node.
    pub(crate) fn checkpoint(&mut self, state: &[u8]) {
        if !self.segments.is_empty() {
            self.end_block();
        }
        self.begin_block(BlockKind::Checkpoint);
        let block = [self.block.bytes(), state].concat();
        self.segments.push_back(Segment { blocks: Vec::new(), bytes: 0 });
        self.keep(block.into());
        self.begin_block(BlockKind::Calls);
    }

    #[inline]
    pub(crate) fn on_log_limits(&mut self, bytes_max: Option<u64>, readers: &[Retention]) {
        if (self.log_limits.0, &self.log_limits.1[..]) != (bytes_max, readers) {
            self.log_limits = (bytes_max, readers.to_vec());
            self.begin_call(Tag::LimitLog, self.now);
            self.log_limits.put(&mut self.block);
        }
    }

    pub(crate) fn on_limit_messages(&mut self, message_bytes_max: u64) {
        self.begin_call(Tag::LimitMessages, self.now);
        self.block.number(message_bytes_max);
    }

    pub(crate) fn on_resume(&mut self, now: Timestamp) {
        self.begin_call(Tag::Resume, now);
    }

    pub(crate) fn on_wake(&mut self, now: Timestamp, away: &[NodeId]) {
        self.begin_call(Tag::Wake, now);
        away.to_vec().put(&mut self.block);
    }

    pub(crate) fn on_vouch(&mut self, now: Timestamp, away: &[NodeId]) {
        self.begin_call(Tag::Vouch, now);
        away.to_vec().put(&mut self.block);
    }

    pub(crate) fn on_postpone_heartbeat(&mut self, now: Timestamp) {
        self.begin_call(Tag::PostponeHeartbeat, now);
    }

    pub(crate) fn on_release_entries(&mut self) {
        self.begin_call(Tag::ReleaseEntries, self.now);
    }

    pub(crate) fn on_release_spare_entries(&mut self, kept_bytes: u64) {
        self.begin_call(Tag::ReleaseSpareEntries, self.now);
        self.block.number(kept_bytes);
    }

    pub(crate) fn on_announce_commit(&mut self, follower: NodeId) {
        self.begin_call(Tag::AnnounceCommit, self.now);
        follower.put(&mut self.block);
    }

    pub(crate) fn on_input(&mut self, now: Timestamp, input: &Input) {
        self.begin_call(Tag::Step, now);
        input.put(&mut self.block);
    }

    /// The step of the last input has returned.
    pub(crate) fn on_effects(&mut self, effects: &[Effect]) {
        self.block.number(effects.len() as u64);
        for effect in effects {
            self.block.raw(&EffectDigest::of(effect, &mut self.scratch).0);
        }
    }

    pub(crate) fn recording(&self, identity: Identity, term: Term, label: Label) -> Recording {
        let last = Bytes::copy_from_slice(self.block.bytes());
        let label = Label { now: label.now.max(self.now), ..label };
        let last_block = (self.block_number, last.len());
        let blocks = self.segments.iter().flat_map(|segment| &segment.blocks).cloned();
        let header = Header { identity, run: self.run, last_block, label };
        Recording {
            header,
            term,
            notes: self.notes.to_vec(),
            blocks: blocks.chain([last]).collect(),
        }
    }

    #[inline]
    fn begin_call(&mut self, tag: Tag, now: Timestamp) {
        if self.block.bytes().len() >= BLOCK_BYTES.min(self.bytes_max / SEGMENTS / 4) {
            self.end_block();
            self.begin_block(BlockKind::Calls);
        }
        tag.put(&mut self.block);
        // An earlier time has the effect of the same one.
        self.block.number(now.0.saturating_sub(self.now.0));
        self.now = self.now.max(now);
    }

    fn begin_block(&mut self, kind: BlockKind) {
        self.block.clear();
        Block { run: self.run, number: self.block_number, kind, now: self.now }
            .put(&mut self.block);
    }

    fn end_block(&mut self) {
        self.keep(Bytes::copy_from_slice(self.block.bytes()));
    }

    /// Adds a block to the last segment.
    fn keep(&mut self, block: Bytes) {
        let last = self.segments.back_mut().expect("a recording begins with a checkpoint");
        last.bytes += block.len();
        self.bytes += block.len();
        last.blocks.push(block);
        self.block_number += 1;
        self.limit(self.bytes_max);
    }

    /// Drops the segments for which there is no room. The last but one stays: the last may have no calls yet.
    pub(crate) fn limit(&mut self, bytes_max: usize) {
        self.bytes_max = bytes_max;
        while self.bytes > self.bytes_max && self.segments.len() > 2 {
            self.bytes -= self.segments.pop_front().map_or(0, |oldest| oldest.bytes);
        }
    }
}
