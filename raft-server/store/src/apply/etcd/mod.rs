//! Applies commands of version 3: the operations of etcd's API.
//!
//! The first one *upgrades* the store. From then on every command, of any version, also writes the index of
//! changes, and release 0.1.0 reads neither the store nor its captured states.

mod command;
mod follow;
mod keys;
mod leases;
#[cfg(test)]
mod random;
mod reads;
mod records;
mod replay;

pub(crate) use command::apply;
pub(crate) use follow::apply_part;
pub(crate) use replay::{Sender, UNCERTAIN, replay};
