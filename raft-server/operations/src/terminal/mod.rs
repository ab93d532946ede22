//! What the program writes to a terminal besides results: messages and progress, with control characters escaped.

pub mod printable;
pub mod progress;
pub mod stderr;
