//! The client against fake nodes, whose every response the test decides.

#![allow(
    clippy::unwrap_used,
    clippy::wildcard_enum_match_arm,
    reason = "in a test an unexpected value is a failure, whatever it is"
)]

mod calls;
mod close;
mod redirects;
mod sessions;
