//! Sorts the frames of a file into the parts that can be replayed.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use bytes::Bytes;

use super::calls::{Blocks, Calls};
use super::error::{ReadError, ReplayError, Undecodable};
use crate::node::Node;
use crate::recorded::{Decoder, FORMAT, Malformed, Recorded, StandIns};
use crate::recorder::{Block, BlockKind, FrameKind, Frames, Header, Label, Note, RELEASE};
use crate::types::{Identity, NodeId, Timestamp};

/// The most bytes of stand-ins that exist at a time in one replay. Their pages are not touched.
const STAND_IN_BYTES_MAX: u64 = 16 << 30;

/// What a file contains.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Contents {
    /// By node. Those of one process are in the order of their times.
    pub parts: Vec<Part>,
    /// The nodes with a recording that this release cannot read, and the release that wrote it.
    pub other_releases: BTreeMap<NodeId, String>,
    /// The bytes that are damaged, cut, or useless without bytes that are.
    pub lost_bytes: u64,
}

/// What one process of a node has recorded without a gap, from a checkpoint on.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Part {
    /// The node.
    pub identity: Identity,
    /// The same number in all parts of one process.
    pub run: u64,
    /// Whether the process has recorded nothing before.
    pub is_first: bool,
    /// The time of the node at its start.
    pub began: Timestamp,
    /// The label of the last recording of the process.
    pub label: Label,
    /// Whether the part ends at the time of that label. Otherwise later calls are lost, or in a later part.
    pub reaches_label: bool,
    /// The release that wrote it, unless that is this one. Then a call that differs need not be a defect: continue with
    /// [`after_segments`](Self::after_segments).
    pub other_release: Option<String>,
    /// The notes in all recordings of the process, by their times.
    pub notes: Arc<[(Timestamp, Note)]>,
    blocks: Blocks,
}

/// The recordings of one process, which may overlap.
struct Run {
    latest: Header,
    other_release: Option<String>,
    format: u64,
    /// The number of the last block of the recording that is being read.
    last_block: u64,
    blocks: BTreeMap<u64, Found>,
    notes: BTreeSet<(Timestamp, Note)>,
}

struct Found {
    block: Block,
    bytes: Bytes,
    /// False for the last block of a recording: the process may have added calls to it.
    is_whole: bool,
}

/// Reads a file with any number of recordings. It skips what is damaged, and continues at the next checkpoint.
///
/// # Errors
/// When nothing can be replayed.
pub fn read(file: Bytes) -> Result<Contents, ReadError> {
    let mut contents =
        Contents { parts: Vec::new(), other_releases: BTreeMap::new(), lost_bytes: 0 };
    let (mut frames, mut runs) = (Frames::of(file), BTreeMap::new());
    let mut is_unreadable = false;
    for (kind, content) in frames.by_ref() {
        let stand_ins = &mut StandIns::new(0);
        let from = &mut Decoder::new(&content, FORMAT, stand_ins);
        let added = match kind {
            FrameKind::Header => Header::release_and_node(from).and_then(|(release, node)| {
                let shown = || release.chars().filter(char::is_ascii_graphic).take(40).collect();
                let (header, other) = (Header::with_format(from), (release != RELEASE).then(shown));
                is_unreadable = header.is_err() && other.is_some();
                match (header, other) {
                    (Ok((header, format)), other) => {
                        add_header(&mut runs, header, format, other, from)
                    }
                    (Err(Malformed), Some(other)) => {
                        drop(contents.other_releases.insert(node, other))
                    }
                    (Err(Malformed), None) => return Err(Malformed),
                }
                Ok(())
            }),
            FrameKind::Block if is_unreadable => Ok(()),
            FrameKind::Block => Block::take(from).and_then(|it| add_block(&mut runs, it, &content)),
        };
        contents.lost_bytes += added.map_or(content.len() as u64, |()| 0);
    }
    contents.lost_bytes += frames.skipped_bytes;
    let has_runs = !runs.is_empty();
    runs.into_values().for_each(|run| run.split_into(&mut contents));
    contents.parts.sort_by_key(|part| (part.identity.node, part.label.unix_time));
    match contents.other_releases.values().next() {
        _ if !contents.parts.is_empty() => Ok(contents),
        Some(release) => Err(ReadError::OtherRelease { release: release.clone() }),
        None if has_runs => Err(ReadError::NoCheckpoint),
        None => Err(ReadError::NotARecording),
    }
}

fn add_header(
    runs: &mut BTreeMap<u64, Run>,
    header: Header,
    format: u64,
    other_release: Option<String>,
    notes: &mut Decoder<'_>,
) {
    let new = || Run {
        latest: header,
        other_release,
        format,
        last_block: 0,
        blocks: BTreeMap::new(),
        notes: BTreeSet::new(),
    };
    let run = runs.entry(header.run).or_insert_with(new);
    run.notes.extend(core::iter::from_fn(|| Header::note(notes)));
    run.last_block = header.last_block.0;
    let order = |it: &Header| (it.last_block, it.label.cause.is_stop(), it.label.now);
    if order(&header) > order(&run.latest) {
        run.latest = header;
    }
}

fn add_block(runs: &mut BTreeMap<u64, Run>, block: Block, bytes: &Bytes) -> Result<(), Malformed> {
    let run = runs.get_mut(&block.run).ok_or(Malformed)?;
    let is_whole = block.number < run.last_block;
    if is_whole || run.blocks.get(&block.number).is_none_or(|it| it.bytes.len() < bytes.len()) {
        run.blocks.insert(block.number, Found { block, bytes: bytes.clone(), is_whole });
    }
    Ok(())
}

impl Run {
    fn split_into(self, contents: &mut Contents) {
        let Header { identity, run, label, last_block } = self.latest;
        let notes: Arc<[_]> = self.notes.into_iter().collect();
        let mut found = self.blocks.into_values().peekable();
        while let Some(first) = found.next() {
            if first.block.kind != BlockKind::Checkpoint {
                contents.lost_bytes += first.bytes.len() as u64;
                continue;
            }
            let (is_first, began) = (first.block.number == 0, first.block.now);
            let (mut all, mut last) = (Vec::from([first.bytes.clone()]), first);
            while let Some(next) =
                found.next_if(|it| last.is_whole && it.block.number - 1 == last.block.number)
            {
                all.push(next.bytes.clone());
                last = next;
            }
            contents.parts.push(Part {
                identity,
                run,
                is_first,
                began,
                label,
                reaches_label: (last.block.number, last.bytes.len()) == last_block,
                other_release: self.other_release.clone(),
                notes: Arc::clone(&notes),
                blocks: Blocks { all: all.into(), first: 0, format: self.format },
            });
        }
    }
}

impl Part {
    /// The rest of the part after `count` segments, each a checkpoint and the calls up to the next one. `None` if no checkpoint
    /// follows. A replay that has passed `count` checkpoints, including the first one, and then differs can go on with it.
    #[must_use]
    pub fn after_segments(&self, count: usize) -> Option<Self> {
        let Blocks { all, first, format } = &self.blocks;
        let checkpoint = |at: usize| {
            let block =
                Block::take(&mut Decoder::new(&all[at], *format, &mut StandIns::new(0))).ok()?;
            (block.kind == BlockKind::Checkpoint).then_some((at, block))
        };
        let (first, block) = (*first..all.len()).filter_map(checkpoint).nth(count)?;
        let blocks = Blocks { first, ..self.blocks.clone() };
        Some(Self { is_first: block.number == 0, began: block.now, blocks, ..self.clone() })
    }

    /// The node at the start of the part, and its calls.
    ///
    /// # Errors
    /// When the checkpoint cannot be decoded.
    pub fn open(&self) -> Result<(Node, Calls), Undecodable> {
        self.open_within(usize::try_from(STAND_IN_BYTES_MAX).unwrap_or(usize::MAX / 4))
    }

    pub(super) fn open_within(&self, bytes_max: usize) -> Result<(Node, Calls), Undecodable> {
        Calls::of(self.blocks.clone(), StandIns::new(bytes_max)).open()
    }

    /// Repeats all calls, and returns the node after them. It demands the same steps of a part of another release too.
    ///
    /// # Errors
    /// The first call that differs from the recording, or cannot be decoded.
    ///
    /// # Panics
    /// As [`Call::repeat`](super::Call::repeat).
    pub fn verify(&self) -> Result<Node, ReplayError> {
        let ((mut node, calls), mut effects) = (self.open()?, Vec::new());
        for (call, recorded) in (1..).zip(calls) {
            let repeated = recorded?.repeat(&mut node, &mut effects);
            repeated.map_err(|difference| ReplayError::Differs { call, difference })?;
        }
        Ok(node)
    }
}
