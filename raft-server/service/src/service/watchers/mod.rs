//! The watches that are current, and the queues of their streams. `watch` fills and empties them.

pub(super) mod hub;
pub(super) mod index;
pub(super) mod queue;
pub(super) mod response;
pub(super) mod revision_events;
