//! The frames of a file: a mark, a kind, the length and the checksum of the content, and the content.
//!
//! Every release has these frames, so that it can name the release of a file. A reader finds the next frame after damage by
//! its mark.

use bytes::Bytes;

use crate::recorded::short_checksum;

const MARK: &[u8; 8] = b"RAFT-REC";
/// The bytes before the content.
pub(crate) const HEAD_BYTES: usize = MARK.len() + 1 + 4 + 4;

/// What a frame contains.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum FrameKind {
    Header = b'H' as isize,
    Block = b'B' as isize,
}

/// The bytes before this content.
pub(crate) fn head(kind: FrameKind, content: &[u8]) -> [u8; HEAD_BYTES] {
    let mut head = [0; HEAD_BYTES];
    head[..8].copy_from_slice(MARK);
    head[8] = kind as u8;
    head[9..13].copy_from_slice(&u32::try_from(content.len()).unwrap_or(u32::MAX).to_le_bytes());
    head[13..].copy_from_slice(&short_checksum(content).to_le_bytes());
    head
}

/// The whole frames of a file.
#[derive(Debug)]
pub(crate) struct Frames {
    rest: Bytes,
    /// The bytes that belong to no whole frame.
    pub(crate) skipped_bytes: u64,
    /// How many more bytes may be read in vain. Each mark of a file can claim all bytes after it.
    patience_bytes: usize,
}

impl Frames {
    pub(crate) fn of(file: Bytes) -> Self {
        Self { patience_bytes: file.len().saturating_mul(8), rest: file, skipped_bytes: 0 }
    }

    fn frame_at_start(&mut self) -> Option<(FrameKind, Bytes)> {
        let (found, rest) = self.rest.split_first_chunk::<HEAD_BYTES>()?;
        let kinds = [FrameKind::Header, FrameKind::Block];
        let kind =
            kinds.into_iter().find(|&kind| found.starts_with(MARK) && found[8] == kind as u8)?;
        let length = u32::from_le_bytes([found[9], found[10], found[11], found[12]]) as usize;
        let content = rest.get(..length)?;
        if length > self.patience_bytes || *found != head(kind, content) {
            self.patience_bytes = self.patience_bytes.saturating_sub(length);
            return None;
        }
        Some((kind, self.rest.split_to(HEAD_BYTES + length).split_off(HEAD_BYTES)))
    }
}

impl Iterator for Frames {
    type Item = (FrameKind, Bytes);

    fn next(&mut self) -> Option<Self::Item> {
        while !self.rest.is_empty() {
            if let Some(frame) = self.frame_at_start() {
                return Some(frame);
            }
            let next = self.rest.windows(MARK.len()).skip(1).position(|bytes| bytes == MARK);
            let skipped = next.map_or(self.rest.len(), |at| at + 1);
            self.skipped_bytes += self.rest.split_to(skipped).len() as u64;
        }
        None
    }
}
