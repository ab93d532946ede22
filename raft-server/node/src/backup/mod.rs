//! Backups: captured states in files, and the state of a member that has survived the loss of its quorum.

pub(crate) mod error;
pub(crate) mod file;
pub(crate) mod survivor;
