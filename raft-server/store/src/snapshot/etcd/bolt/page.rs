//! The pages of a file, to the byte.
//!
//! ```text
//! page           = id: u64, kind: u16, elements: u16, further pages: u32, content
//! meta content   = magic: u32, version: u32, page size: u32, 0: u32, bucket, id of the free list: u64,
//!                  pages: u64, transaction: u64, checksum: u64
//! branch content = (position: u32, key length: u32, id of the child: u64) *, key *
//! leaf content   = (flags: u32, position: u32, key length: u32, value length: u32) *, (key, value) *
//! bucket         = id of its root: u64, sequence: u64
//! ```
//!
//! Numbers are little-endian. Pages 0 and 1 are meta pages, of which that with the higher transaction holds. Its
//! bucket has the names of the others as keys, and a `bucket` as each value. If the root in such a value is 0, the
//! only leaf follows in the value. A position counts from the beginning of its element.

/// The lengths of the head of a page, of an element, and of a bucket.
pub(super) const HEAD_BYTES: usize = 16;
pub(super) const ELEMENT_BYTES: usize = 16;
pub(super) const BUCKET_BYTES: usize = 16;
/// The length of a meta page without the zeros at its end.
pub(super) const META_BYTES: usize = HEAD_BYTES + 64;

/// The kinds of pages.
pub(super) const BRANCH: u16 = 0x01;
pub(super) const LEAF: u16 = 0x02;
const META: u16 = 0x04;
pub(super) const FREE_LIST: u16 = 0x10;
/// The flag of a value that is a bucket.
pub(super) const IS_BUCKET: u32 = 1;

/// The first page after the meta pages.
pub(super) const FIRST_PAGE: u64 = 2;

const MAGIC: u32 = 0xed0c_daed;
const VERSION: u32 = 2;

/// The beginning of every page.
#[derive(Clone, Copy, Debug)]
pub(super) struct Head {
    pub(super) id: u64,
    pub(super) kind: u16,
    pub(super) elements: u16,
    pub(super) further_pages: u32,
}

impl Head {
    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.id.to_le_bytes());
        out.extend_from_slice(&self.kind.to_le_bytes());
        out.extend_from_slice(&self.elements.to_le_bytes());
        out.extend_from_slice(&self.further_pages.to_le_bytes());
    }

    pub(super) fn decode(bytes: &[u8; HEAD_BYTES]) -> Self {
        Self {
            id: u64_at(bytes, 0),
            kind: u16::from_le_bytes([bytes[8], bytes[9]]),
            elements: u16::from_le_bytes([bytes[10], bytes[11]]),
            further_pages: u32_at(bytes, 12),
        }
    }
}

/// What a meta page states.
#[derive(Clone, Copy, Debug)]
pub(super) struct Meta {
    pub(super) page_bytes: u32,
    pub(super) root: u64,
    pub(super) pages: u64,
    pub(super) transaction: u64,
}

impl Meta {
    /// The meta page with this id, of a file whose free list is its first page.
    pub(super) fn encode(&self, id: u64) -> Vec<u8> {
        let mut page = Vec::new();
        Head { id, kind: META, elements: 0, further_pages: 0 }.encode(&mut page);
        page.extend([MAGIC, VERSION, self.page_bytes, 0].map(u32::to_le_bytes).as_flattened());
        let numbers = [self.root, 0, FIRST_PAGE, self.pages, self.transaction];
        page.extend(numbers.map(u64::to_le_bytes).as_flattened());
        page.extend(checksum(&page[HEAD_BYTES..]).to_le_bytes());
        page
    }

    /// Whether it has the first bytes of a meta page of this version.
    pub(super) fn is_known(page: &[u8; META_BYTES]) -> bool {
        [u32_at(page, HEAD_BYTES), u32_at(page, HEAD_BYTES + 4)] == [MAGIC, VERSION]
    }

    /// `None` if the page is damaged.
    pub(super) fn decode(page: &[u8; META_BYTES]) -> Option<Self> {
        let content = &page[HEAD_BYTES..];
        (Self::is_known(page) && u64_at(content, 56) == checksum(&content[..56])).then(|| Self {
            page_bytes: u32_at(content, 8),
            root: u64_at(content, 16),
            pages: u64_at(content, 40),
            transaction: u64_at(content, 48),
        })
    }
}

/// The number at a fixed place of a structure that the caller has read as a whole.
pub(super) fn u32_at(bytes: &[u8], at: usize) -> u32 {
    u32::from_le_bytes(std::array::from_fn(|place| bytes[at + place]))
}

/// The same for eight bytes.
pub(super) fn u64_at(bytes: &[u8], at: usize) -> u64 {
    u64::from_le_bytes(std::array::from_fn(|place| bytes[at + place]))
}

/// FNV-1a.
fn checksum(bytes: &[u8]) -> u64 {
    let step = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, step)
}
