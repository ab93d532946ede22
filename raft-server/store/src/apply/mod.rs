//! Applies commands to the staged state: native ones, and in [`etcd`] those of version 3.

pub(crate) mod changes;
pub(crate) mod etcd;
#[cfg(test)]
mod frozen;
pub(crate) mod native;
pub(crate) mod session;
pub(crate) mod skip;
pub(crate) mod store;
pub(crate) mod txn;
