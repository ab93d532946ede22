//! The memory that one request may take.

use prost::Message;

/// What a returned key takes besides its key and value. These three are a part of the rules of version 6, so they do not
/// follow from the sizes of types.
pub(crate) const RETURNED_KEY_BYTES: u64 = 128;
/// What a changed key takes while it is staged, indexed and written, besides the copies of the key.
pub(crate) const CHANGED_KEY_BYTES: u64 = 768;
/// The copies of a changed key, and of a value that a put takes from the store.
pub(crate) const COPIES: u64 = 4;

/// The program, its threads and its smallest buffers.
const RESERVED_BYTES: u64 = 64 << 20;

/// Bounds the memory of one request. A command of [version 6](crate::Version6) states its bounds, so that every member
/// refuses it alike.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct MemoryBounds {
    /// For the keys and values that it returns. A member with a lower bound applies the command, and only counts them.
    #[prost(uint64, tag = "1")]
    pub output_bytes_max: u64,
    /// For the keys that it changes or sorts. Every member needs this memory.
    #[prost(uint64, tag = "2")]
    pub work_bytes_max: u64,
}

impl MemoryBounds {
    /// The largest default budget.
    pub(crate) const FULL_BUDGET_BYTES: u64 = 2 << 30;
    /// The bounds of a member that has [announced](crate::Version6::announcement) no others.
    pub const FULL: Self = Self::of_budget(Self::FULL_BUDGET_BYTES);
    /// Of a command before version 6, which only its rules bound.
    pub(crate) const NONE: Self = Self { output_bytes_max: u64::MAX, work_bytes_max: u64::MAX };

    /// The bounds at a node with this memory budget. An output is copied up to three times on its way to the client.
    #[must_use]
    pub const fn of_budget(bytes: u64) -> Self {
        Self {
            output_bytes_max: bytes / 8,
            work_bytes_max: bytes.saturating_sub(RESERVED_BYTES) / 2,
        }
    }
}
