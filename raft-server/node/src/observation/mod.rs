//! What a node shows of itself: status, counters, events and explanations. Nothing here affects the node.

mod count;
pub(super) mod counters;
pub(super) mod entry_times;
pub(super) mod event_log;
pub(super) mod event_stream;
pub(super) mod exclusion;
pub(super) mod explanation;
pub(super) mod histogram;
mod log_limit;
pub(super) mod status;
