//! The life cycle of a cluster.

pub(crate) mod origin;
