//! Loads memory into the processor's cache ahead of its use.
//!
//! Among thousands of groups, the state of each has left the cache by its next cycle. A cycle that follows its pointers
//! waits for one load after another. Prefetched loads overlap.

const CACHE_LINE_BYTES: usize = 64;
const FIRST_LEVEL: i32 = 0;

/// Begins to load a value, without what it points to, and returns at once.
#[inline]
pub fn prefetch<T: ?Sized>(value: &T) {
    let start = std::ptr::from_ref(value).cast::<u8>();
    let bytes = start.addr() % CACHE_LINE_BYTES + size_of_val(value);
    for offset in (0..bytes).step_by(CACHE_LINE_BYTES) {
        prefetch_line(start.wrapping_add(offset));
    }
}

/// Begins to load the cache line at this address.
#[inline]
pub(crate) fn prefetch_line(address: *const u8) {
    branches::prefetch_read_data::<u8, FIRST_LEVEL>(address);
}
