//! Commands and queries as the embedder's own types, encoded with serde and postcard.
//!
//! Implement [`TypedMachine`], pass it to the builder as [`InMemory`], and make requests with a
//! [`TypedHandle`].
//!
//! # Changing the types
//!
//! Commands stay in the log, and postcard writes no names. Append variants to enums; never reorder or remove
//! them, or change their fields. Propose a new variant once every node runs the program that has it: a node
//! that cannot decode a command stops, and continues when it is started with that program. For the state see
//! [`TypedMachine::STATE_VERSION`].

mod handle;
mod in_memory;
mod machine;
mod stream;

pub use handle::{TypedError, TypedHandle};
pub use in_memory::InMemory;
pub use machine::TypedMachine;
pub use stream::TypedStream;

pub use crate::encoding::{EncodingError, decode, encode};
