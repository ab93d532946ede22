//! What a node tells about its work: the log, slow requests in it, and traces for a collector.

mod collector;
mod log;
mod log_file;
mod log_level;
mod requests;
mod slow_log;
mod spans;

pub use log::{logs_to_stderr, start};
pub use log_level::LogLevel;
pub(crate) use requests::RequestReports;
