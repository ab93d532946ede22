//! Groups.
#[doc(hidden)]
pub mod watch;
