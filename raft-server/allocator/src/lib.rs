//! The memory allocator of `raft-server`. This is the only crate of the project with `unsafe` code.
//!
//! Small blocks come from mimalloc, which has a heap for each thread. A block that another thread frees there is reused
//! only after a hundred slow allocations of its owner, and never while the owner is idle. Most large blocks are freed by
//! another thread, so they come from the C library, which RocksDB uses too.
//!
//! ```
//! use raft_server_allocator::Allocator;
//!
//! #[global_allocator]
//! static ALLOCATOR: Allocator = Allocator;
//!
//! Allocator::start();
//! ```

use std::alloc::{GlobalAlloc, Layout, System};
use std::time::Duration;
use std::{ptr, thread};

use mimalloc::MiMalloc;
use rustix::time::{ClockId, clock_gettime};

/// The largest block from mimalloc.
const SMALL_BYTES_MAX: usize = 4 << 10;
/// Freed memory is kept for up to this long. Without that, each copy of a large value would take page faults.
const RELEASE_INTERVAL: Duration = Duration::from_secs(4);
/// A release holds up other threads, so a busy process has one only in so many intervals.
const BUSY_INTERVALS: u32 = 30;

/// The global allocator of a node's process.
#[derive(Clone, Copy, Debug)]
pub struct Allocator;

unsafe extern "C" {
    /// Returns the memory that belongs to no thread's heap to the system.
    safe fn mi_collect(force: bool);
    /// Every block is aligned to a word.
    safe fn mi_malloc(bytes: usize) -> *mut u8;
}

impl Allocator {
    /// Sets the options of the heaps, and starts a thread that returns freed memory to the system. Call it first in
    /// `main`. If the system refuses the thread, freed memory is only reused.
    pub fn start() {
        #[cfg(all(target_os = "linux", target_env = "gnu"))]
        // SAFETY: the calls take numbers only, and glibc locks its heap for them.
        unsafe {
            // With more heaps, each would keep its own peak.
            if std::env::var_os("MALLOC_ARENA_MAX").is_none() {
                libc::mallopt(libc::M_ARENA_MAX, 1);
            }
            // A larger block gets fresh pages, which take no memory until they are used: QUIC's receive buffer is one.
            libc::mallopt(libc::M_MMAP_THRESHOLD, 8 << 20);
            libc::mallopt(libc::M_TRIM_THRESHOLD, 256 << 20);
            // With huge pages, each thread takes 2 MiB for its first block.
            let [on, unused]: [libc::c_ulong; 2] = [1, 0];
            libc::prctl(libc::PR_SET_THP_DISABLE, on, unused, unused, unused);
        }
        let _ = thread::Builder::new().name("free-memory".to_owned()).spawn(|| {
            for interval in (1..=BUSY_INTERVALS).cycle() {
                let before = cpu_time();
                thread::park_timeout(RELEASE_INTERVAL);
                if interval == BUSY_INTERVALS
                    || cpu_time().saturating_sub(before) < RELEASE_INTERVAL / 8
                {
                    Self::release();
                }
            }
        });
    }

    /// Returns freed memory to the system now.
    pub fn release() {
        // mimalloc ignores the call of a thread that has never allocated.
        drop(std::hint::black_box(Box::new(0_u8)));
        mi_collect(true);
        #[cfg(all(target_os = "linux", target_env = "gnu"))]
        // SAFETY: it takes a number, locks the heap, and touches only free blocks.
        unsafe {
            libc::malloc_trim(0);
        }
    }
}

fn cpu_time() -> Duration {
    clock_gettime(ClockId::ProcessCPUTime).try_into().unwrap_or_default()
}

const fn is_small(bytes: usize) -> bool {
    bytes <= SMALL_BYTES_MAX
}

// SAFETY: the size of a block selects its heap, and callers state that size in each call. So a block returns to the
// heap that it came from, and each heap keeps the contract of the trait.
unsafe impl GlobalAlloc for Allocator {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        if is_small(layout.size()) && layout.align() <= align_of::<usize>() {
            return mi_malloc(layout.size());
        }
        // SAFETY: the caller's contract is passed on.
        unsafe {
            if is_small(layout.size()) { MiMalloc.alloc(layout) } else { System.alloc(layout) }
        }
    }

    #[inline]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        // SAFETY: the caller's contract is passed on.
        unsafe {
            if is_small(layout.size()) {
                MiMalloc.alloc_zeroed(layout)
            } else {
                System.alloc_zeroed(layout)
            }
        }
    }

    #[inline]
    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        // SAFETY: the block was allocated with this size, and so by this heap.
        unsafe {
            if is_small(layout.size()) {
                MiMalloc.dealloc(block, layout)
            } else {
                System.dealloc(block, layout)
            }
        }
    }

    #[inline]
    unsafe fn realloc(&self, block: *mut u8, layout: Layout, bytes: usize) -> *mut u8 {
        // SAFETY: the caller guarantees a block of `layout`, and that `bytes` with its alignment is a layout too. A block
        // that changes its heap is copied into a new block, of which both have the bytes that are copied.
        unsafe {
            match (is_small(layout.size()), is_small(bytes)) {
                (true, true) => MiMalloc.realloc(block, layout, bytes),
                (false, false) => System.realloc(block, layout, bytes),
                (true, false) | (false, true) => {
                    let moved =
                        self.alloc(Layout::from_size_align_unchecked(bytes, layout.align()));
                    if !moved.is_null() {
                        ptr::copy_nonoverlapping(block, moved, bytes.min(layout.size()));
                        self.dealloc(block, layout);
                    }
                    moved
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[global_allocator]
    static ALLOCATOR: Allocator = Allocator;

    #[test]
    fn block_keeps_its_content_when_it_changes_its_heap() {
        let sizes = [1, SMALL_BYTES_MAX, SMALL_BYTES_MAX + 1, 1 << 20];
        for (from, to) in sizes.into_iter().flat_map(|from| sizes.map(|to| (from, to))) {
            let content = || (0..=250_u8).cycle();
            let mut block: Vec<u8> = content().take(from).collect();
            block.shrink_to_fit();
            block.reserve_exact(to.saturating_sub(from));
            block.truncate(to);
            block.shrink_to(to);
            assert!(block.into_iter().eq(content().take(from.min(to))), "{from} to {to} bytes");
        }
    }

    /// The thread that has allocated the blocks is idle meanwhile.
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    #[test]
    fn memory_that_another_thread_frees_returns_to_the_system() {
        fn resident_mib() -> u64 {
            let status = std::fs::read_to_string("/proc/self/status").unwrap();
            let line = status.lines().find(|line| line.starts_with("RssAnon:")).unwrap();
            line.split_whitespace().nth(1).unwrap().parse::<u64>().unwrap() >> 10
        }
        Allocator::start();
        let mut blocks = vec![vec![1_u8; 1 << 20]; 48];
        let (_last, before) = (blocks.split_off(46), resident_mib());
        let free = move || {
            drop(blocks);
            Allocator::release();
            resident_mib()
        };
        let after = thread::spawn(free).join().unwrap();
        assert!(after + 36 <= before, "{before} MiB before, {after} MiB after");
    }
}
