//! The error of reading a recorded value.

/// Bytes that are not the form of a value, or commands that exceed the limit on stand-ins.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Malformed;
