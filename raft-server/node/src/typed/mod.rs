//! Commands and queries as the embedder's own types, encoded with serde and postcard.
//!
//! | the state is | implement | pass to the builder |
//! | --- | --- | --- |
//! | a value in memory | [`TypedMachine`] | [`InMemory`] |
//! | in a storage engine | [`RequestTypes`] and [`DiskMachine`] | [`OnDisk`] |
//! | in an engine with an asynchronous API | [`RequestTypes`] and [`AsyncDiskMachine`] | [`OnDisk`] of [`Blocking`] |
//!
//! A [`TypedHandle`] makes the requests to all of them.
//!
//! # Changing the types
//!
//! Commands stay in the log, and postcard writes no names. Append variants to enums; never reorder or remove
//! them, or change their fields. Propose a new variant once every node runs the program that has it: a node
//! that cannot decode a command stops, and continues when it is started with that program. For the state see
//! [`TypedMachine::STATE_VERSION`].

mod asynchronous;
mod capture;
mod disk_machine;
mod handle;
mod in_memory;
mod machine;
mod on_disk;
mod readers;
mod requests;
mod scratch;
mod state_stream;
mod state_version;
mod stream;

pub use asynchronous::{AsyncDiskMachine, Blocking};
pub use capture::{Capture, IncomingState};
pub use disk_machine::DiskMachine;
pub use handle::{TypedError, TypedHandle};
pub use in_memory::InMemory;
pub use machine::TypedMachine;
pub use on_disk::OnDisk;
pub use requests::RequestTypes;
pub use scratch::{Scratch, ScratchPath};
pub use state_stream::{StateReader, StateWriter};
pub use stream::TypedStream;

pub use crate::encoding::{EncodingError, decode, encode};
