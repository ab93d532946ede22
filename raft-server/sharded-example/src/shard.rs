//! The data of one shard. The library keeps its range, and refuses requests for other keys.

use std::collections::BTreeMap;

use raft_core::GroupId;
use raft_server_groups::shards::MemoryShard;
use raft_server_node::typed::TypedMachine;
use serde::{Deserialize, Serialize};

/// The library gets its big-endian bytes, which have the same order.
pub(crate) type Key = u32;

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Records(BTreeMap<Vec<u8>, Record>);

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Record {
    /// The number of writes to the key.
    pub(crate) version: u64,
    pub(crate) value: Option<u64>,
}

/// A put, or with `if_version` a compare-and-set.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Write {
    pub(crate) value: u64,
    pub(crate) if_version: Option<u64>,
}

/// The first shards and their first children are named after their first keys.
pub(crate) fn group_at(first_key: Key) -> GroupId {
    GroupId(first_key.into())
}

impl TypedMachine for Records {
    type Command = (Key, Write);
    type Output = Record;
    type Query = Key;
    type Answer = Record;

    fn execute(&mut self, (key, write): (Key, Write)) -> Record {
        let record = self.0.entry(key.to_be_bytes().into()).or_default();
        if write.if_version.is_none_or(|version| version == record.version) {
            *record = Record { version: record.version + 1, value: Some(write.value) };
        }
        *record
    }

    fn answer(&self, key: Key) -> Record {
        self.0.get(&key.to_be_bytes()[..]).copied().unwrap_or_default()
    }
}

impl MemoryShard for Records {
    fn split_off(&mut self, at: &[u8]) -> Self {
        Self(self.0.split_off(at))
    }

    fn append(&mut self, mut next: Self) {
        self.0.append(&mut next.0);
    }
}
