//! The messages of etcd's API, and the commands of version 3, which contain them.
//!
//! The types are generated from the files in `raft-server/proto`. Nothing here needs a database.

mod check;
mod command;
mod error;
#[cfg(any(test, fuzzing))]
pub(in crate::kv) mod fuzz_target;
mod generated;
mod keys;
mod nesting;

pub use error::{Code, Error};
pub use generated::{etcd, store};

pub(in crate::kv) use check::{REQUEST_BYTES_MAX, check_key, check_put, check_range, check_txn};
pub(in crate::kv) use command::VERSION;
pub(in crate::kv) use keys::{Interval, LeaseId, key_range, revision_of, successor};
pub(in crate::kv) use nesting::check_nesting;
