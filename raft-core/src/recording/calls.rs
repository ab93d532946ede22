//! The recorded calls of a node, and their repetition.

use alloc::boxed::Box;
use alloc::format;
use alloc::sync::Arc;
use alloc::vec::{self, Vec};

use bytes::Bytes;

use super::error::{Difference, Undecodable};
use crate::effect::Effect;
use crate::input::Input;
use crate::node::Node;
use crate::recorded::{Decoder, Encoder, Malformed, Recorded, StandIns};
use crate::recorder::{Block, BlockKind, EffectDigest, Tag};
use crate::state::Retention;
use crate::types::{NodeId, Timestamp};

/// The characters of an effect that a difference shows.
const SHOWN_CHARACTERS_MAX: usize = 600;

/// The calls of a [`Part`](super::Part), in their order. It ends after an error.
#[derive(Debug)]
pub struct Calls {
    blocks: Blocks,
    /// The rest of the block that was decoded last.
    decoded: vec::IntoIter<Call>,
    stand_ins: StandIns,
}

/// Consecutive blocks of one process.
#[derive(Clone, Debug)]
pub(super) struct Blocks {
    pub(super) all: Arc<[Bytes]>,
    /// Those before this position are left out.
    pub(super) first: usize,
    pub(super) format: u64,
}

/// One recorded call.
#[derive(Clone, Debug)]
pub struct Call {
    /// The time of the node.
    pub now: Timestamp,
    /// What was called. Commands are stand-ins of the same length, which are equal if the commands were.
    pub kind: CallKind,
    /// `None` for a step that has not returned.
    effects: Option<Vec<EffectDigest>>,
    format: u64,
}

/// What a host has called.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum CallKind {
    /// [`Node::step`].
    Step(Input),
    /// [`Node::resume`].
    Resume,
    /// [`Node::limit_messages`].
    LimitMessages(u64),
    /// [`Node::limit_log_for_snapshots`] and [`Node::retain_log`].
    LimitLog(Option<u64>, Vec<Retention>),
    /// [`Node::wake`].
    Wake(Vec<NodeId>),
    /// [`Node::release_entries`].
    ReleaseEntries,
    /// No call: the recorded state at this moment.
    Checkpoint(Box<Node>),
    /// [`Node::announce_commit`].
    AnnounceCommit(NodeId),
    /// [`Node::vouch`], with the members that are away.
    Vouch(Vec<NodeId>),
    /// [`Node::postpone_heartbeat`].
    PostponeHeartbeat,
    /// [`Node::release_spare_entries`].
    ReleaseSpareEntries(u64),
}

impl Calls {
    pub(super) fn of(blocks: Blocks, stand_ins: StandIns) -> Self {
        Self { blocks, decoded: Vec::new().into_iter(), stand_ins }
    }

    /// The node at the first checkpoint, and the calls after it.
    pub(super) fn open(mut self) -> Result<(Node, Self), Undecodable> {
        match self.next().transpose()? {
            Some(Call { kind: CallKind::Checkpoint(node), .. }) => Ok((*node, self)),
            Some(_) | None => Err(Undecodable { block: 0 }),
        }
    }

    fn decode(&mut self, bytes: &[u8]) -> Result<Vec<Call>, Undecodable> {
        let from = &mut Decoder::new(bytes, self.blocks.format, &mut self.stand_ins);
        let Block { number, kind, mut now, .. } =
            Block::take(from).map_err(|Malformed| Undecodable { block: 0 })?;
        let mut calls = Vec::new();
        while !from.rest.is_empty() {
            let call = match kind {
                BlockKind::Checkpoint if calls.is_empty() => Call::take_checkpoint(from, now),
                BlockKind::Checkpoint => Err(Malformed),
                BlockKind::Calls => Call::take(from, &mut now),
            };
            calls.push(call.map_err(|Malformed| Undecodable { block: number })?);
        }
        Ok(calls)
    }
}

impl Iterator for Calls {
    type Item = Result<Call, Undecodable>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            if let Some(call) = self.decoded.next() {
                return Some(Ok(call));
            }
            let block = self.blocks.all.get(self.blocks.first)?.clone();
            self.blocks.first += 1;
            match self.decode(&block) {
                Ok(calls) => self.decoded = calls.into_iter(),
                Err(error) => {
                    self.blocks.first = self.blocks.all.len();
                    return Some(Err(error));
                }
            }
        }
    }
}

impl Call {
    /// Whether the recorded call has returned. A step in which an assertion has failed has not.
    #[must_use]
    pub const fn has_returned(&self) -> bool {
        self.effects.is_some()
    }

    /// Makes the call again. Afterwards `effects` has only those of this call. At a checkpoint the node continues with the
    /// recorded state, as a replay that begins there does.
    ///
    /// # Errors
    /// How the result differs from the recorded one.
    ///
    /// # Panics
    /// As [`Node::step`]. A recorded step that has not returned panics again, and so may any step after a forged checkpoint.
    pub fn repeat(&self, node: &mut Node, effects: &mut Vec<Effect>) -> Result<(), Difference> {
        effects.clear();
        match &self.kind {
            CallKind::Step(input) => node.step(self.now, input.clone(), effects),
            CallKind::Resume => node.resume(self.now),
            CallKind::LimitMessages(bytes_max) => node.limit_messages(*bytes_max),
            CallKind::LimitLog(bytes_max, readers) => {
                node.limit_log_for_snapshots(*bytes_max);
                node.retain_log(readers.clone());
            }
            CallKind::Vouch(away) => node.vouch(self.now, away),
            CallKind::PostponeHeartbeat => node.postpone_heartbeat(self.now),
            CallKind::Wake(away) => node.wake(self.now, away),
            CallKind::ReleaseEntries => node.release_entries(),
            CallKind::ReleaseSpareEntries(kept_bytes) => node.release_spare_entries(*kept_bytes),
            CallKind::AnnounceCommit(follower) => node.announce_commit(*follower),
            CallKind::Checkpoint(recorded) => {
                let state = |node: &Node| node.checkpoint_in(self.format);
                if state(node).bytes() != state(recorded).bytes() {
                    return Err(Difference::State);
                }
                node.clone_from(recorded);
            }
        }
        compare(self.effects.as_deref().ok_or(Difference::Returns)?, effects, self.format)
    }

    fn take_checkpoint(from: &mut Decoder<'_>, now: Timestamp) -> Result<Self, Malformed> {
        let kind = CallKind::Checkpoint(Box::new(Node::from_checkpoint(from)?));
        Ok(Self { now, kind, effects: Some(Vec::new()), format: from.format })
    }

    fn take(from: &mut Decoder<'_>, now: &mut Timestamp) -> Result<Self, Malformed> {
        let tag = Tag::take(from)?;
        now.0 = now.0.checked_add(from.number()?).ok_or(Malformed)?;
        let mut effects = Some(Vec::new());
        let kind = match tag {
            Tag::Step => {
                let input = Input::take(from)?;
                effects = (!from.rest.is_empty()).then(|| take_digests(from)).transpose()?;
                CallKind::Step(input)
            }
            Tag::Resume => CallKind::Resume,
            Tag::Vouch => CallKind::Vouch(Recorded::take(from)?),
            Tag::PostponeHeartbeat => CallKind::PostponeHeartbeat,
            Tag::Wake => CallKind::Wake(Recorded::take(from)?),
            Tag::ReleaseEntries => CallKind::ReleaseEntries,
            Tag::ReleaseSpareEntries => CallKind::ReleaseSpareEntries(from.number()?),
            Tag::AnnounceCommit => CallKind::AnnounceCommit(Recorded::take(from)?),
            Tag::LimitMessages => CallKind::LimitMessages(from.number()?),
            Tag::LimitLog => CallKind::LimitLog(Recorded::take(from)?, Recorded::take(from)?),
        };
        Ok(Self { now: *now, kind, effects, format: from.format })
    }
}

fn take_digests(from: &mut Decoder<'_>) -> Result<Vec<EffectDigest>, Malformed> {
    (0..from.count()?).map(|_| from.deserialized().map(EffectDigest)).collect()
}

fn compare(recorded: &[EffectDigest], emitted: &[Effect], format: u64) -> Result<(), Difference> {
    let mut scratch = Encoder::new(None).in_format(format);
    for at in 0..recorded.len().max(emitted.len()) {
        let (recorded, emitted) = (recorded.get(at).copied(), emitted.get(at));
        if recorded != emitted.map(|effect| EffectDigest::of(effect, &mut scratch)) {
            let text = |effect| format!("{effect:?}").chars().take(SHOWN_CHARACTERS_MAX).collect();
            let (recorded, emitted) = (recorded.map(EffectDigest::kind), emitted.map(text));
            return Err(Difference::Effect { number: at + 1, recorded, emitted });
        }
    }
    Ok(())
}
