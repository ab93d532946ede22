//! One process of the store.

mod process;
mod requests;
mod shards;

pub(crate) use process::run;
