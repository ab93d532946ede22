//! The messages of etcd's API, and the commands of version 3, which contain them.
//!
//! The types are generated from the files in `raft-server/store/proto`, or come from `raft-server-etcd-client`.
//! Nothing here needs a database.

mod check;
mod command;
mod error;
mod following;
#[cfg(any(test, fuzzing))]
pub(crate) mod fuzz_target;
mod generated;
mod keys;
mod nesting;
mod release;

pub use check::{OPS_MAX, REQUEST_BYTES_MAX, check_key, check_put, check_range, check_txn};
pub use command::VERSION;
pub use error::{Code, Error};
pub use following::{PART_BYTES_MAX, STEP_BYTES_MAX};
pub use generated::{etcd, follow, released, store};
pub(crate) use keys::header_at;
pub use keys::{Interval, LeaseId, key_range, revision_of, successor};
pub use nesting::check_nesting;
pub use release::{ETCD_CLUSTER_VERSION, ETCD_VERSION};
