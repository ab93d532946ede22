//! What a node tells about its work: slow requests in the log, and traces for a collector.

mod collector;
mod requests;
mod slow_log;
mod spans;

pub(crate) use requests::RequestReports;
