//! The corruption check: members compare the digests of their stores, and one that differs stops serving.
//!
//! A command asks every member for a digest at its entry (`checks`). The node exchanges the digests, and the leader
//! names those that differ from the majority (`verdict`) with another command. That raises the alarm CORRUPT of the
//! member (`alarm`). Unlike an alarm that a client raises, it changes the outcome of no command.

pub(super) mod alarm;
mod checks;
mod verdict;

use tokio::sync::watch;

use super::layers::built_on;
use super::write_path::WritePath;

/// Runs the check, and knows its verdict on this member.
pub(crate) struct Corruption {
    write_path: WritePath,
    /// Whether the check has named this member. It follows the store.
    is_named: watch::Sender<bool>,
}
built_on!(Corruption.write_path: WritePath);

impl Corruption {
    pub(super) fn new(write_path: WritePath) -> Self {
        Self { is_named: watch::Sender::new(false), write_path }
    }
}
