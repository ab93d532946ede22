//! The metrics and figures of the key-value store.

mod calls;
mod observed;
mod services;

pub(crate) use observed::ObservedStore;
pub use observed::write;
