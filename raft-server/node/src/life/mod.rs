//! The life cycle of a cluster: which history a node belongs to, with whom it may talk, when it yields or is left behind,
//! and when it was removed. Single nodes, the groups of a host and the server all leave these decisions to this module.
//!
//! [`Life`] stands between the core and the transport. It keeps the introduction of each peer in a
//! gate, judges it, and draws conclusions about this node. At a leader it
//! writes the record. Decision 22 has the reasons.

mod adoption;
mod evidence;
mod exchange;
mod first_state;
mod gate;
mod introduction;
mod leading;
mod node_life;
mod options;
mod own;
mod porter;
mod repair_request;
mod repair_state;
mod repairs;
mod roles;
mod search;
mod standing;
mod status_log;

pub(crate) use introduction::hash;
pub use introduction::{Occasion, has_other_token};
pub(crate) use node_life::{Life, Surroundings};
pub(crate) use options::LifeOptions;
pub(crate) use porter::Porter;
