//! Writes a file from its leaves upwards. Each level of a tree has one node in memory.

use std::collections::BTreeMap;

use super::page::{
    BRANCH, ELEMENT_BYTES, FIRST_PAGE, FREE_LIST, HEAD_BYTES, Head, IS_BUCKET, LEAF, Meta,
};
use crate::snapshot::etcd::error::EtcdSnapshotError as Error;
use crate::snapshot::etcd::scratch::ScratchFile;

/// bbolt reads files with any size of pages.
const PAGE_BYTES: usize = 4096;
/// When it deletes a key, bbolt panics at a branch with fewer children.
const ELEMENTS_MIN: usize = 2;

/// Writes one bucket after the other.
pub(in super::super) struct BoltWriter {
    file: ScratchFile,
    /// The roots of the buckets that are complete.
    buckets: BTreeMap<&'static str, u64>,
    /// What the open bucket has not written yet, from its leaves upwards.
    levels: Vec<Level>,
    /// The flags of its values.
    flags: u32,
}

/// Keys with their values. The value in a branch is the id of the child.
#[derive(Default)]
struct Level {
    elements: Vec<(Vec<u8>, Vec<u8>)>,
    /// For each element, the length of a node that ends with it.
    ends: Vec<usize>,
}

impl BoltWriter {
    /// Begins an empty file.
    pub(in super::super) fn new(mut file: ScratchFile) -> Result<Self, Error> {
        let mut pages = vec![0; 2 * PAGE_BYTES];
        Head { id: FIRST_PAGE, kind: FREE_LIST, elements: 0, further_pages: 0 }.encode(&mut pages);
        pages.resize(3 * PAGE_BYTES, 0);
        file.append(&pages)?;
        Ok(Self { file, buckets: BTreeMap::new(), levels: vec![Level::default()], flags: 0 })
    }

    /// Adds a key to the open bucket. It is above the one before.
    pub(in super::super) fn put(&mut self, key: Vec<u8>, value: Vec<u8>) -> Result<(), Error> {
        self.push(0, key, value)
    }

    /// Makes a bucket of the keys since the last one.
    pub(in super::super) fn end_bucket(&mut self, name: &'static str) -> Result<(), Error> {
        let root = self.end_tree()?;
        self.buckets.insert(name, root);
        Ok(())
    }

    /// Completes the file.
    pub(in super::super) fn finish(mut self) -> Result<ScratchFile, Error> {
        self.flags = IS_BUCKET;
        for (name, root) in std::mem::take(&mut self.buckets) {
            self.put(name.into(), [root, 0].map(u64::to_le_bytes).concat())?;
        }
        let root = self.end_tree()?;
        self.file.flush()?;
        let (page_bytes, pages) = (length(PAGE_BYTES), self.next_page());
        for id in 0..FIRST_PAGE {
            // bbolt writes a transaction to the meta page of its parity.
            let meta = Meta { page_bytes, root, pages, transaction: id };
            self.file.write_at(&meta.encode(id), id * PAGE_BYTES as u64)?;
        }
        Ok(self.file)
    }

    fn push(&mut self, height: usize, key: Vec<u8>, value: Vec<u8>) -> Result<(), Error> {
        if height == self.levels.len() {
            self.levels.push(Level::default());
        }
        let level = &mut self.levels[height];
        level.push(height, key, value);
        // The last elements stay, so that the last node has enough of them too.
        let count = level.elements.len().saturating_sub(ELEMENTS_MIN);
        if count >= ELEMENTS_MIN
            && level.ends[count] > level.ends[count - 1].next_multiple_of(PAGE_BYTES)
        {
            return self.pass_upwards(height, count);
        }
        Ok(())
    }

    /// Writes the first elements of a level, and adds their node to the next one.
    fn pass_upwards(&mut self, height: usize, count: usize) -> Result<(), Error> {
        let mut elements = std::mem::take(&mut self.levels[height]).elements;
        for (key, value) in elements.split_off(count) {
            self.levels[height].push(height, key, value);
        }
        let id = self.write_node(height, &elements)?;
        self.push(height + 1, elements.swap_remove(0).0, id.to_le_bytes().into())
    }

    /// Writes the rest of the open bucket, and returns its root.
    fn end_tree(&mut self) -> Result<u64, Error> {
        let mut height = 0;
        while height + 1 < self.levels.len() {
            self.pass_upwards(height, self.levels[height].elements.len())?;
            height += 1;
        }
        let levels = std::mem::replace(&mut self.levels, vec![Level::default()]);
        self.write_node(height, &levels[height].elements)
    }

    fn write_node(&mut self, height: usize, elements: &[(Vec<u8>, Vec<u8>)]) -> Result<u64, Error> {
        let (mut table, mut data) = (Vec::<u8>::new(), Vec::<u8>::new());
        for (number, (key, value)) in elements.iter().enumerate() {
            let position = length((elements.len() - number) * ELEMENT_BYTES + data.len());
            data.extend(key);
            if height == 0 {
                let fields = [self.flags, position, length(key.len()), length(value.len())];
                table.extend(fields.map(u32::to_le_bytes).as_flattened());
                data.extend(value);
            } else {
                table.extend([position, length(key.len())].map(u32::to_le_bytes).as_flattened());
                table.extend(value);
            }
        }
        let pages = (HEAD_BYTES + table.len() + data.len()).div_ceil(PAGE_BYTES);
        let head = Head {
            id: self.next_page(),
            kind: if height == 0 { LEAF } else { BRANCH },
            elements: elements.len().try_into().expect("a node ends with its page"),
            further_pages: length(pages - 1),
        };
        let mut node = Vec::with_capacity(pages * PAGE_BYTES);
        head.encode(&mut node);
        node.extend(table);
        node.extend(data);
        node.resize(pages * PAGE_BYTES, 0);
        self.file.append(&node).map(|()| head.id)
    }

    const fn next_page(&self) -> u64 {
        self.file.length() / PAGE_BYTES as u64
    }
}

impl Level {
    fn push(&mut self, height: usize, key: Vec<u8>, value: Vec<u8>) {
        let before = self.ends.last().copied().unwrap_or(HEAD_BYTES);
        let value_bytes = if height == 0 { value.len() } else { 0 };
        self.ends.push(before + ELEMENT_BYTES + key.len() + value_bytes);
        self.elements.push((key, value));
    }
}

fn length(bytes: usize) -> u32 {
    u32::try_from(bytes).expect("a node has a few records of the store, which are bounded")
}
