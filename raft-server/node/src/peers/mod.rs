//! Which nodes the transport connects to.

pub(crate) mod in_force;
mod outsiders;
pub(crate) mod peer_set;
