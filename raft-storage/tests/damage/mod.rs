//! The stores on disk with damaged, missing or foreign files.

mod every_byte;
mod files;
mod lost_files;
#[cfg(feature = "rocksdb")]
pub(crate) mod rocks;
