//! Which nodes the transport connects to.

mod outsiders;
pub(crate) mod peer_set;
