//! One transport for all groups. Their messages pass as they are; all else between hosts is a note in a host message.

mod fair_queue;
mod inbox;
mod link;
mod liveness;
mod notes;
mod peer_space;
mod peers;
mod shard_port;
mod transfers;
mod unknown_groups;
mod watcher;
mod windows;
mod wires;

pub(crate) use inbox::HostInbox;
pub(crate) use link::Link;
pub(crate) use liveness::Liveness;
pub(crate) use notes::Note;
pub(crate) use shard_port::ShardPort;
pub use unknown_groups::UnknownGroup;
pub(crate) use unknown_groups::UnknownGroups;
pub(crate) use watcher::Watcher;
pub(crate) use wires::Wires;
