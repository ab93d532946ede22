//! A flight recorder: the last calls of a node, in a form that repeats them exactly.
//!
//! After [`Node::start_recording`](crate::Node::start_recording) a node keeps each input with its time, the limits and
//! pauses that its host reports, and a digest of each effect. Checkpoints of its state let it drop the oldest calls.
//! [`Node::recording`](crate::Node::recording) takes what it has, and the host writes that to a file.
//! `raft-testkit replay FILE` explains it; [`read`] is what that program builds on.
//!
//! A recording contains **no command** and no error of a state machine. It has the length and a checksum of 32 bits of each
//! command, which confirms a guess of the whole command. It does contain the ids and addresses of the members.
//!
//! ```
//! use raft_core::recording::{self, Cause, Label};
//! use raft_core::{ClusterId, Config, GroupId, Identity, Incarnation, Input, LogIndex};
//! use raft_core::{Membership, Node, NodeId, Recovered, Settings, Timestamp};
//!
//! # let (cluster, group, incarnation) = (ClusterId(7), GroupId(0), Incarnation(1));
//! # let config = Config::new(Identity { cluster, group, node: NodeId(1), incarnation }, 42, Settings::default())?;
//! # let memberships = vec![(LogIndex::ZERO, Membership::of_voters([NodeId(1)]))];
//! # let recovered = Recovered { memberships, ..Recovered::default() };
//! let mut node = Node::new(config, recovered, Timestamp(0))?;
//! node.start_recording(1 << 20);
//! let now = node.deadline();
//! node.step(now, Input::Tick, &mut Vec::new());
//!
//! let label = Label { cause: Cause::Request, now, unix_time: None };
//! let file = node.recording(label).expect("it records").to_vec();
//! let contents = recording::read(file.into())?;
//! assert_eq!(contents.parts[0].verify()?.term(), node.term());
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! Later releases read a recording too. They may make other steps than the one that wrote it ([`Part::other_release`]).

mod calls;
mod contents;
mod error;
#[cfg(any(test, fuzzing))]
pub mod fuzz_targets;
#[cfg(test)]
mod tests;

pub use calls::{Call, CallKind, Calls};
pub use contents::{Contents, Part, read};
pub use error::{Difference, ReadError, ReplayError, Undecodable};

pub use crate::recorded::{checksum_in_stand_in, is_stand_in};
pub use crate::recorder::{Cause, Label, Note, Recording, fingerprint};
