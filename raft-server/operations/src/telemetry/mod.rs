//! The log of a node.

mod log;
pub(crate) mod log_file;
mod log_level;

pub use log::{logs_to_stderr, start};
pub use log_level::LogLevel;
