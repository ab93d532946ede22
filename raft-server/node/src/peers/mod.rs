//! Which nodes the transport connects to, and which of them refuse this one.

mod outsiders;
pub(crate) mod peer_refusals;
pub(crate) mod peer_set;
