//! Reads the buckets of a file that may be damaged in any way.

use std::fs::File;
use std::ops::Range;
use std::os::unix::fs::FileExt;

use super::page::{
    BRANCH, BUCKET_BYTES, ELEMENT_BYTES, FIRST_PAGE, HEAD_BYTES, Head, IS_BUCKET, LEAF, META_BYTES,
    Meta, u32_at, u64_at,
};
use crate::snapshot::etcd::error::EtcdSnapshotError as Error;

/// The most bytes of a key with its value. Those of etcd have 1.5 MiB unless it is configured otherwise.
const RECORD_BYTES_MAX: u64 = 32 << 20;
/// Every branch has two children or more, so no file has a deeper tree.
const DEPTH_MAX: usize = 48;
/// The bytes of a node that are read at once, unless its elements have more.
const READ_BYTES: u64 = 64 << 10;

/// A file whose meta pages are intact.
#[derive(Debug)]
pub(in super::super) struct BoltFile {
    file: File,
    meta: Meta,
}

/// A page with its further pages, or the leaf in the value of a bucket.
struct Node {
    head: Head,
    place: Range<u64>,
    /// Its first bytes, with all of its elements.
    beginning: Vec<u8>,
}

/// A key of a leaf with its value.
struct Element<'a> {
    flags: u32,
    key: &'a [u8],
    value: &'a [u8],
    /// Where the value is in the file.
    value_place: Range<u64>,
}

/// One pass through a tree.
struct Walk<'a> {
    visit: &'a mut dyn FnMut(Element<'_>) -> Result<(), Error>,
    /// A tree has each page once. With this bound, the work is at most that of reading the file.
    bytes_left: u64,
    last_key: Option<Vec<u8>>,
}

impl BoltFile {
    /// Reads the meta pages of a database in the first `length` bytes of a file.
    pub(in super::super) fn open(file: File, length: u64) -> Result<Self, Error> {
        let truncated = || Error::damaged(format!("it is truncated after {length} bytes"));
        let read = |offset: u64| {
            let mut page = [0; META_BYTES];
            if offset + META_BYTES as u64 > length {
                return Err(if offset == 0 { Error::OtherKind } else { truncated() });
            }
            file.read_exact_at(&mut page, offset).map_err(Error::Read)?;
            if offset == 0 && !Meta::is_known(&page) {
                return Err(Error::OtherKind);
            }
            // The other meta page is no substitute: it may be of an earlier state.
            let meta = Meta::decode(&page).filter(|meta| meta.page_bytes >= 512);
            meta.ok_or_else(|| Error::damaged(format!("the meta page at byte {offset} is invalid")))
        };
        let first = read(0)?;
        let second = read(first.page_bytes.into())?;
        let meta = if second.transaction > first.transaction { second } else { first };
        if meta.pages > length / u64::from(meta.page_bytes) {
            return Err(truncated());
        }
        Ok(Self { file, meta })
    }

    /// Passes the keys and values of a bucket to `visit`, ascending. Returns whether the bucket exists.
    pub(in super::super) fn for_each(
        &self,
        bucket: &str,
        mut visit: impl FnMut(&[u8], &[u8]) -> Result<(), Error>,
    ) -> Result<bool, Error> {
        let invalid = || Error::damaged(format!("the bucket `{bucket}` is invalid"));
        let mut found = None;
        self.walk(self.page(self.meta.root)?, &mut |element| {
            if element.key == bucket.as_bytes() {
                if element.flags != IS_BUCKET || element.value.len() < BUCKET_BYTES {
                    return Err(invalid());
                }
                found = Some((u64_at(element.value, 0), element.value_place));
            }
            Ok(())
        })?;
        let root = match found {
            None => return Ok(false),
            Some((0, value)) => self.node(value.start + BUCKET_BYTES as u64..value.end)?,
            Some((id, _)) => self.page(id)?,
        };
        self.walk(root, &mut |element| {
            if element.flags == 0 { visit(element.key, element.value) } else { Err(invalid()) }
        })?;
        Ok(true)
    }

    fn walk(
        &self,
        root: Node,
        visit: &mut dyn FnMut(Element<'_>) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let bytes_left = self.meta.pages * u64::from(self.meta.page_bytes);
        self.descend(&root, 0, &mut Walk { visit, bytes_left, last_key: None })
    }

    fn descend(&self, node: &Node, depth: usize, walk: &mut Walk<'_>) -> Result<(), Error> {
        let left = walk.bytes_left.checked_sub(node.place.end - node.place.start);
        let left = left.filter(|_| depth < DEPTH_MAX);
        walk.bytes_left = left.ok_or_else(|| node.damaged("is reached more than once"))?;
        match node.head.kind {
            LEAF => self.visit_leaf(node, walk),
            BRANCH if node.head.elements > 0 => node.elements().try_for_each(|(_, element)| {
                self.descend(&self.page(u64_at(element, 8))?, depth + 1, walk)
            }),
            _ => Err(node.damaged("is neither a branch nor a leaf")),
        }
    }

    fn visit_leaf(&self, node: &Node, walk: &mut Walk<'_>) -> Result<(), Error> {
        let (mut end, mut buffer) = (elements_end(&node.head) as u64, Vec::new());
        for (offset, element) in node.elements() {
            let [position, key_length, value_length] =
                [4, 8, 12].map(|at| u64::from(u32_at(element, at)));
            let (start, length) = (offset as u64 + position, key_length + value_length);
            if start < end || node.place.start + start + length > node.place.end {
                return Err(node.damaged("has a key or value at a wrong place"));
            }
            if length > RECORD_BYTES_MAX {
                return Err(node.damaged("has a key and value of more than 32 MiB"));
            }
            end = start + length;
            let record = if let Some(record) = node.beginning.get(size(start)..size(end)) {
                record
            } else {
                buffer.resize(size(length), 0);
                self.read(&mut buffer, node.place.start + start)?;
                &buffer[..]
            };
            let (key, value) = record.split_at(size(key_length));
            if walk.last_key.as_deref().is_some_and(|last| last >= key) {
                return Err(node.damaged("has keys that are out of order"));
            }
            key.clone_into(walk.last_key.get_or_insert_default());
            let value_place = node.place.start + start + key_length..node.place.start + end;
            (walk.visit)(Element { flags: u32_at(element, 0), key, value, value_place })?;
        }
        Ok(())
    }

    fn page(&self, id: u64) -> Result<Node, Error> {
        let (pages, page_bytes) = (self.meta.pages, u64::from(self.meta.page_bytes));
        if !(FIRST_PAGE..pages).contains(&id) {
            return Err(Error::damaged(format!("it refers to page {id}, but has {pages} pages")));
        }
        let head = self.head(id * page_bytes)?;
        let end = id + 1 + u64::from(head.further_pages);
        if head.id != id || end > pages {
            return Err(Error::damaged(format!("page {id} has a wrong number or length")));
        }
        self.node(id * page_bytes..end * page_bytes)
    }

    fn node(&self, place: Range<u64>) -> Result<Node, Error> {
        let length = place.end - place.start;
        let mut node = Node { head: self.head(place.start)?, place, beginning: Vec::new() };
        let needed = elements_end(&node.head) as u64;
        if needed > length {
            return Err(node.damaged("has more elements than fit into it"));
        }
        node.beginning.resize(size(length.min(needed.max(READ_BYTES))), 0);
        self.read(&mut node.beginning, node.place.start)?;
        Ok(node)
    }

    fn head(&self, offset: u64) -> Result<Head, Error> {
        let mut head = [0; HEAD_BYTES];
        self.read(&mut head, offset).map(|()| Head::decode(&head))
    }

    fn read(&self, bytes: &mut [u8], offset: u64) -> Result<(), Error> {
        self.file.read_exact_at(bytes, offset).map_err(Error::Read)
    }
}

impl Node {
    /// Each element, with its offset in the node.
    fn elements(&self) -> impl Iterator<Item = (usize, &[u8; ELEMENT_BYTES])> {
        let (elements, _) = self.beginning[HEAD_BYTES..elements_end(&self.head)].as_chunks();
        (HEAD_BYTES..).step_by(ELEMENT_BYTES).zip(elements)
    }

    fn damaged(&self, what: &str) -> Error {
        Error::damaged(format!("the page at byte {} {what}", self.place.start))
    }
}

fn elements_end(head: &Head) -> usize {
    HEAD_BYTES + usize::from(head.elements) * ELEMENT_BYTES
}

fn size(bytes: u64) -> usize {
    usize::try_from(bytes).unwrap_or(usize::MAX)
}
