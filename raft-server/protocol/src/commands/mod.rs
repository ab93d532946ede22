//! What clients and the store exchange: commands, queries, their results, and the binary form of each.
//!
//! Nothing here needs a database. `raft-server` re-exports these types in `kv::state_machine`.

pub mod blob;
mod command;
mod encoding;
mod key;
mod limits;
pub mod list;
mod output;
mod query;
mod refusal;
mod rules;
mod session_limits;
mod types;

pub use command::{
    Command, Compare, DeleteRange, Expected, Op, Put, Relation, SessionSerial, Txn, TxnOp,
};
pub use encoding::FormatError;
pub use key::{KeyRange, KeyValue};
pub use limits::{LimitExceeded, Limits};
pub use output::{Deleted, Outcome, Output, TxnOpResult, TxnResult};
pub use query::{
    HashResult, Projection, Query, QueryResult, QueryResultBody, RangeRequest, RangeResult,
};
pub use refusal::StoreRefusal;
pub use rules::{RangeBounds, Rules};
pub use session_limits::{SessionLimit, SessionLimitChange, SessionLimits};
pub use types::{Revision, SessionId};
