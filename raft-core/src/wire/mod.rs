//! The binary form of messages and entries: a version byte, then postcard.
//!
//! Commands of decoded messages are slices of the frame that carried them: decoding copies no
//! command and allocates no more than the frame justifies. A decoded message is complete (no
//! trailing bytes) and consistent by itself ([`Rpc`](crate::Rpc)). The node checks whether it is
//! addressed to it and fits its state.

mod entry;
mod error;
mod format;
#[cfg(any(test, fuzzing))]
pub mod fuzz_targets;
mod large_commands;
mod list;
mod message;
#[cfg(any(test, fuzzing))]
mod samples;
#[cfg(test)]
mod tests;

pub use entry::{decode_entry, decode_payload, encode_payload};
pub use error::DecodeError;
pub use format::{ENVELOPE_BYTES_MAX, FORMAT_VERSION};
pub use large_commands::encode_without_large;
pub use message::{decode, encode, encode_around, encode_entries};
