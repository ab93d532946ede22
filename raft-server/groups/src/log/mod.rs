//! The shared log: a queue that all groups fill, and the thread that empties it with one sync.

mod disk;
mod group_log;
mod queue;
mod space;
mod writer;

pub(crate) use disk::{Disk, DiskOptions};
pub(crate) use group_log::LogOfGroup;
pub(crate) use queue::LogQueue;
pub(crate) use space::Space;
pub(crate) use writer::write_log;
