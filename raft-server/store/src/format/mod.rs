//! The keys and values of the records on disk.

pub(crate) mod engine;
pub(crate) mod floor;
pub(crate) mod layout;
pub(crate) mod memory_bounds;
pub(crate) mod record_keys;
pub(crate) mod sample;
pub(crate) mod total;
pub(crate) mod value;
pub(crate) mod version4;
pub(crate) mod version5;
pub(crate) mod version6;
