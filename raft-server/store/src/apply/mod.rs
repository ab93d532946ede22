//! Applies commands to the staged state. One [`executor`] serves the [`native`] ones and those of [`etcd`].

pub(crate) mod changes;
pub(crate) mod context;
pub(crate) mod etcd;
mod executor;
#[cfg(test)]
mod frozen;
pub(crate) mod native;
mod outputs;
pub(crate) mod session;
pub(crate) mod store;
