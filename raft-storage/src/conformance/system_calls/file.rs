//! What a power failure can leave of one file.

use raft_core::Prng;

/// What the system writes as a whole, if the power stays on.
const PAGE_BYTES: usize = 4096;
/// What the disk writes as a whole, except for the last sector of a torn write.
const SECTOR_BYTES: usize = 512;

/// What a power failure keeps of the changes that are not synced.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Kept {
    /// Only what was synced remains.
    Nothing,
    /// As after a kill of the process.
    All,
    /// Any sectors, any length of the files, and the changes of names up to any one.
    Some,
}

#[derive(Clone, Debug, Default)]
pub(super) struct File {
    content: Vec<u8>,
    durable: Vec<u8>,
    unsynced: Vec<Change>,
}

#[derive(Clone, Debug)]
enum Change {
    Write { at: usize, bytes: Vec<u8> },
    Resize(usize),
}

impl File {
    pub(super) fn length(&self) -> usize {
        self.content.len()
    }

    pub(super) fn is_synced(&self) -> bool {
        self.unsynced.is_empty()
    }

    pub(super) fn resize(&mut self, length: usize) {
        if self.content.len() != length {
            self.content.resize(length, 0);
            self.unsynced.push(Change::Resize(length));
        }
    }

    pub(super) fn write(&mut self, at: usize, bytes: &[u8]) {
        let end = at + bytes.len();
        self.content.resize(self.content.len().max(end), 0);
        self.content[at..end].copy_from_slice(bytes);
        // Whole pages reach the disk, also with what an earlier failed sync has left in them.
        let from = at / PAGE_BYTES * PAGE_BYTES;
        let to = end.next_multiple_of(PAGE_BYTES).min(self.content.len());
        self.unsynced.push(Change::Write { at: from, bytes: self.content[from..to].to_vec() });
    }

    /// After a failed sync the system takes its pages for written: a second sync does not write them.
    pub(super) fn sync(&mut self, is_successful: bool) {
        if is_successful {
            self.unsynced.drain(..).for_each(|change| change.apply(&mut self.durable));
        } else {
            self.unsynced.clear();
        }
    }

    pub(super) fn after_power_failure(&self, kept: Kept, generator: &mut Prng) -> Vec<u8> {
        let mut content = self.durable.clone();
        match kept {
            Kept::Nothing => {}
            Kept::All => self.unsynced.iter().for_each(|change| change.apply(&mut content)),
            Kept::Some => {
                self.unsynced.iter().for_each(|change| change.apply_some(&mut content, generator));
                // The length may be durable before the data. The rest reads as zeros.
                if content.len() < self.content.len() && generator.one_in(2) {
                    content.resize(self.content.len(), 0);
                }
            }
        }
        content
    }
}

impl Change {
    fn apply(&self, content: &mut Vec<u8>) {
        match self {
            Self::Write { at, bytes } => write(content, *at, bytes),
            Self::Resize(length) => content.resize(*length, 0),
        }
    }

    /// Writes any of the sectors, and any beginning of one more.
    fn apply_some(&self, content: &mut Vec<u8>, generator: &mut Prng) {
        if generator.one_in(4) {
            return self.apply(content);
        }
        let Self::Write { at, bytes } = self else { return };
        let torn = generator.index_below(bytes.len().div_ceil(SECTOR_BYTES));
        for (number, sector) in bytes.chunks(SECTOR_BYTES).enumerate() {
            let written = if number == torn {
                generator.index_below(sector.len() + 1)
            } else if generator.one_in(2) {
                sector.len()
            } else {
                0
            };
            if written > 0 {
                write(content, at + number * SECTOR_BYTES, &sector[..written]);
            }
        }
    }
}

fn write(content: &mut Vec<u8>, at: usize, bytes: &[u8]) {
    content.resize(content.len().max(at + bytes.len()), 0);
    content[at..at + bytes.len()].copy_from_slice(bytes);
}
