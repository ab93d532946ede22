//! Counts of the operations that a store has applied.

use std::ops::AddAssign;

/// The operations of the commands that were applied since the store was opened. They are no part of its state.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct OperationCounts {
    /// Puts, also within transactions.
    pub puts: u64,
    /// Deletions of a key or a range, also within transactions, and the keys of leases that have ended.
    pub deletes: u64,
    /// Ranges within transactions.
    pub ranges: u64,
    /// Transactions.
    pub txns: u64,
}

impl AddAssign for OperationCounts {
    fn add_assign(&mut self, other: Self) {
        self.puts += other.puts;
        self.deletes += other.deletes;
        self.ranges += other.ranges;
        self.txns += other.txns;
    }
}
