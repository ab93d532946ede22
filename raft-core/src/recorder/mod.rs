//! Records the calls of a node in a ring, and writes that as a file. [`recording`](crate::recording) reads it.

mod effects;
mod entries;
mod file;
mod frame;
mod label;
mod messages;
mod notes;
mod public_types;
mod ring;

pub(crate) use effects::EffectDigest;
pub use file::Recording;
pub(crate) use file::{Block, BlockKind, Header, RELEASE};
#[cfg(test)]
pub(crate) use frame::head;
pub(crate) use frame::{FrameKind, Frames};
pub use label::{Cause, Label};
pub use messages::fingerprint;
pub use notes::Note;
pub(crate) use ring::{Recorder, Tag};
