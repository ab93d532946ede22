//! What a node shows of itself: status, counters, events and explanations. Nothing here affects the node.

mod count;
pub(crate) mod counters;
pub(crate) mod divergence;
pub(crate) mod entry_times;
pub(crate) mod event_log;
pub(crate) mod event_stream;
pub(crate) mod exclusion;
pub(crate) mod explanation;
pub(crate) mod health;
pub(crate) mod histogram;
mod log_limit;
pub(crate) mod peer_refusals;
pub(crate) mod problem;
pub(crate) mod refused_snapshots;
pub(crate) mod status;
pub(crate) mod stop_evidence;
pub(crate) mod stop_verdict;
pub(crate) mod transfers;
pub(crate) mod vitals;
