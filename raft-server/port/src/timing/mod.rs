//! Where the time of requests goes: reports about slow requests, and about those that are traced.
//!
//! A port times a request as a whole. The code that serves it names each [`Stage`] that it enters, without a
//! parameter for that: while a timed request is polled, its thread knows it. The time in the log is divided
//! afterwards, by the [times of its entry](raft_server_node::NodeHandle::entry_times).

mod report;
mod reporter;
mod stages;
mod trace_parent;

pub use report::{MemberTimes, RequestReport, StageTime};
pub use reporter::{RequestReporter, TimedRequest, timed};
pub use stages::{Stage, enter, note_entry, note_key, waited_since};
pub use trace_parent::TraceParent;
