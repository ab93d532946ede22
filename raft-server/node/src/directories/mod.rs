//! Stops a node whose directories have changed, and keeps its state machine away from what is at their paths then.

mod guarded;
mod machine;
mod set;

pub use guarded::Guarded;
pub(crate) use machine::guard;
pub use set::{Directories, DirectoryWatch};
