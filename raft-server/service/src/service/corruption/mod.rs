//! The corruption check: members compare the digests of their stores, and one that differs stops serving.
//!
//! A command asks every member for a digest at its entry (`checks`). The node exchanges the digests, and the leader
//! names those that differ from the majority (`verdict`) with another command. That raises the alarm CORRUPT of the
//! member (`alarm`). Unlike an alarm that a client raises, it changes the outcome of no command.

mod alarm;
mod checks;
mod verdict;

pub(crate) use alarm::state_problem;
