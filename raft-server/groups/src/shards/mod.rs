//! Groups that own ranges of keys, and that split, merge and move.
//!
//! ```
//! use std::time::Duration;
//!
//! use raft_core::{GroupId, NodeId};
//! use raft_server_groups::GroupHost;
//! use raft_server_groups::shards::{KeyRange, MemoryEngine, MemoryShard, Shards};
//! use raft_server_node::BoxError;
//! use raft_server_node::typed::encode;
//!
//! async fn reshape<M: MemoryShard>(host: &GroupHost, put: M::Command) -> Result<(), BoxError> {
//!     let (first, time_max) = (GroupId(1), Duration::from_secs(10));
//!     let shards = Shards::open(host, MemoryEngine::<M>::new(host)).await?;
//!     assert!(shards.recover().await.failed.is_empty());
//!     shards.split(first, b"m", None, time_max).await?;
//!     let child = shards.find(b"pear").ok_or("the key is on other hosts")?.group;
//!     shards.propose(child, KeyRange::single(b"pear"), &encode(&put)?, time_max).await?;
//!     shards.merge(first, b"m", time_max).await?;
//!     Ok(shards.move_member(first, NodeId(3), NodeId(4), time_max).await?)
//! }
//! ```

mod answers;
mod asking;
mod assembly;
mod backup;
mod choice;
mod duties;
mod engine;
mod envelopes;
mod error;
mod extension;
mod format;
mod gate;
mod handle;
mod keys;
mod lineage;
mod local;
mod locate;
mod machine;
mod managed;
mod members;
mod memory;
mod memory_state;
mod moves;
mod offers;
mod operations;
mod port;
mod proof;
mod questions;
mod recovery;
mod requests;
mod sessions;
mod shard;
mod steps;
mod strangers;
mod survey;
mod survivors;
mod table;
mod task;

pub use backup::{Piece, ShardBackup};
pub use engine::{ShardEngine, ShardMachine, StoredShard, Transition};
pub use error::ShardError;
pub(crate) use format::is_urgent_step;
pub use handle::Shards;
pub use keys::{BOUNDARY_BYTES_MAX, KeyRange};
pub use managed::{ManagedEngine, Upgrades};
pub use memory::MemoryEngine;
pub use memory_state::{MemoryShard, MemoryState};
pub use questions::Route;
pub use recovery::LostRange;
pub use shard::{Activity, FencingToken, Shard};
