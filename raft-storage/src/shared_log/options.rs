//! The settings of a shared log.

/// Disk usage of a [`SharedLog`](super::SharedLog). No value weakens durability.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct SharedLogOptions {
    /// Cleaning begins when the records take this much more than twice what the groups need. With a larger value
    /// fewer entries are copied, and the opening reads more. Less than 1 KiB counts as 1 KiB.
    pub slack_bytes: u64,
}

impl Default for SharedLogOptions {
    fn default() -> Self {
        Self { slack_bytes: 32 << 20 }
    }
}
