//! The flight recorder of a node: what it keeps in memory, and the files that it saves after incidents.

mod directory;
mod keeper;
mod options;

pub use directory::{Moment, SavedRecording};
pub(crate) use keeper::Keeper;
pub use options::RecordingOptions;
