//! A recording as a file: a header, and the blocks of the ring.

use alloc::string::String;
use alloc::vec::Vec;

use bytes::Bytes;

use super::frame::{FrameKind, HEAD_BYTES, head};
use super::label::Label;
use super::notes::Note;
use crate::recorded::{Decoder, Encoder, FORMAT, Malformed, Recorded, recorded};
use crate::types::{Identity, NodeId, Term, Timestamp};

/// The release that the recordings of this build name.
pub(crate) const RELEASE: &str = env!("CARGO_PKG_VERSION");

/// What a node had recorded at one moment ([`Node::recording`](crate::Node::recording)). It shares its memory with the ring.
#[derive(Clone, Debug)]
pub struct Recording {
    pub(super) header: Header,
    pub(super) term: Term,
    pub(super) notes: Vec<(Timestamp, Note)>,
    pub(super) blocks: Vec<Bytes>,
}

/// Describes the blocks of one recording. Its form and that of [`Block`] are the same in all formats.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Header {
    pub(crate) identity: Identity,
    /// Tells the blocks of this process from those of others.
    pub(crate) run: u64,
    /// The number and the length of the last block. A later recording has more calls in that block.
    pub(crate) last_block: (u64, usize),
    pub(crate) label: Label,
}

/// The start of a block.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Block {
    pub(crate) run: u64,
    /// From zero, without gaps.
    pub(crate) number: u64,
    pub(crate) kind: BlockKind,
    /// The time of the last call before the block.
    pub(crate) now: Timestamp,
}

/// What follows the start of a block.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum BlockKind {
    /// The whole state of the node.
    Checkpoint,
    Calls,
}

recorded!(Header { identity, run, last_block, label });
recorded!(Block { run, number, kind, now });
recorded!(
    enum BlockKind {
        Checkpoint,
        Calls,
    }
);

impl Recording {
    /// When and why it was taken.
    #[must_use]
    pub const fn label(&self) -> Label {
        self.header.label
    }

    /// The term of the node at that time.
    #[must_use]
    pub const fn term(&self) -> Term {
        self.term
    }

    /// The last notes of the host with their times, oldest first.
    #[must_use]
    pub fn notes(&self) -> &[(Timestamp, Note)] {
        &self.notes
    }

    /// The length of its file.
    #[must_use]
    pub fn file_bytes(&self) -> usize {
        let blocks = self.blocks.iter().map(|block| HEAD_BYTES + block.len());
        HEAD_BYTES + self.header.encoded(&self.notes).bytes().len() + blocks.sum::<usize>()
    }

    /// Passes its file to `write`, piece by piece. This reads all of it, so call it on another thread than the one that
    /// steps the node. Files that are written one after another are one file.
    ///
    /// # Errors
    /// The first one of `write`.
    pub fn write<E>(&self, mut write: impl FnMut(&[u8]) -> Result<(), E>) -> Result<(), E> {
        let header = self.header.encoded(&self.notes);
        let blocks = self.blocks.iter().map(|block| (FrameKind::Block, &block[..]));
        for (kind, content) in [(FrameKind::Header, header.bytes())].into_iter().chain(blocks) {
            write(&head(kind, content))?;
            write(content)?;
        }
        Ok(())
    }

    /// Its file.
    #[must_use]
    pub fn to_vec(&self) -> Vec<u8> {
        let mut file = Vec::with_capacity(self.file_bytes());
        let Ok(()) = self.write(|bytes| {
            file.extend_from_slice(bytes);
            Ok::<_, core::convert::Infallible>(())
        });
        file
    }
}

impl Header {
    fn encoded(&self, notes: &[(Timestamp, Note)]) -> Encoder {
        let mut encoder = Encoder::new(None);
        encoder.serialized(&(RELEASE, self.identity.node));
        self.put(&mut encoder);
        encoder.number(encoder.format);
        notes.iter().for_each(|(time, note)| encoder.serialized(&(time.0, note)));
        encoder
    }

    /// Reads what follows the release and the node: the header, and the format of its blocks. Fails for a later format.
    pub(crate) fn with_format(from: &mut Decoder<'_>) -> Result<(Self, u64), Malformed> {
        let header = Self::take(from)?;
        // Release 0.1.2 writes no number.
        let format = if from.rest.is_empty() { 1 } else { from.number()? };
        (1..=FORMAT).contains(&format).then_some((header, format)).ok_or(Malformed)
    }

    /// Reads the next of the notes that follow the format. A note of an unknown kind ends them.
    pub(crate) fn note(from: &mut Decoder<'_>) -> Option<(Timestamp, Note)> {
        let (time, note): (u64, Note) = from.deserialized().ok()?;
        Some((Timestamp(time), note.printable()))
    }

    /// Reads what the header of every release begins with.
    pub(crate) fn release_and_node(from: &mut Decoder<'_>) -> Result<(String, NodeId), Malformed> {
        from.deserialized()
    }
}
