//! What a scan passes its keys to.

use std::ops::ControlFlow;

use crate::error::ReadError;
use crate::format::layout::Version;
use crate::storage::Values;

/// Receives the keys of a range in ascending order.
pub(super) trait Selector {
    /// Returns `Break` if it needs no further key.
    fn offer(
        &mut self,
        key: &[u8],
        version: &Version<'_>,
        values: Values<'_>,
    ) -> Result<ControlFlow<()>, ReadError>;

    /// Whether further keys are only counted.
    fn only_counts(&self) -> bool;

    /// Counts keys that were not offered.
    fn count_skipped(&mut self, keys: u64);
}
