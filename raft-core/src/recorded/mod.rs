//! The form of values in recordings.
//!
//! It is not that of serde: a command is written as its length and checksum, and read as a stand-in within a budget.
//! The form follows the fields of the state. It has a version, the *format*, and each release reads all earlier ones.

mod checksum;
mod containers;
mod decoder;
mod encoder;
mod form;
mod malformed;
mod numbers;
mod stand_in;

pub(crate) use checksum::{checksum, short_checksum};
pub(crate) use decoder::Decoder;
pub(crate) use encoder::{Encoder, FORMAT};
pub(crate) use form::{Recorded, recorded, recorded_by_serde};
pub(crate) use malformed::Malformed;
pub(crate) use stand_in::StandIns;
pub use stand_in::{checksum_in_stand_in, is_stand_in};
