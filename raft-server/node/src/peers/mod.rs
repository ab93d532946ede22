//! Which nodes the transport connects to, and which of them refuse this one.

mod outsiders;
pub(super) mod peer_refusals;
pub(super) mod peer_set;
