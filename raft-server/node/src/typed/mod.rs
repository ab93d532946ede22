//! Commands and queries as the embedder's own types, encoded with serde and postcard.
//!
//! | the state is | implement | pass to the builder |
//! | --- | --- | --- |
//! | a value in memory | [`TypedMachine`] | [`InMemory`] |
//! | in a storage engine | [`RequestTypes`] and [`DiskMachine`] | [`OnDisk`] |
//! | in an engine with an asynchronous API | [`RequestTypes`] and [`AsyncDiskMachine`] | [`OnDisk`] of [`Blocking`] |
//!
//! A [`TypedHandle`] makes the requests to all of them. [`Managed`] adds exactly-once commands, rolling upgrades, a
//! [`Context`] with [`Timers`], and [followers](TypedHandle::follow) of queries.
//!
//! # Changing the types
//!
//! Commands stay in the log, and postcard writes no names. Append variants to enums; never reorder or remove
//! them, or change their fields. A node that cannot decode a command stops, and continues with a program that has it. So
//! introduce a new variant, field or behaviour with [`Upgrade`] or [`DiskMachine::upgrade`]: the cluster then switches at one entry.

mod asynchronous;
mod capture;
mod digest_thread;
mod disk_machine;
mod follower;
mod handle;
mod in_memory;
mod machine;
mod managed;
mod on_disk;
mod readers;
mod requests;
mod scratch;
mod state_stream;
mod stream;
mod timers;
mod versioned;

pub use asynchronous::{AsyncDiskMachine, Blocking};
pub use capture::{Capture, IncomingState};
pub use disk_machine::DiskMachine;
pub use follower::{Follower, answer_digest};
pub use handle::{TypedError, TypedHandle};
pub use in_memory::InMemory;
pub use machine::TypedMachine;
pub use managed::Managed;
pub use on_disk::OnDisk;
pub use requests::RequestTypes;
pub use scratch::{Scratch, ScratchPath};
pub use state_stream::{StateReader, StateWriter};
pub use stream::TypedStream;
pub use timers::Timers;
pub use versioned::{Upgrade, Versioned};

pub use crate::encoding::{EncodingError, decode, decode_untrusted, encode};
pub use crate::managed::context::{Context, Topic};
pub use crate::managed::envelope::CommandId;
