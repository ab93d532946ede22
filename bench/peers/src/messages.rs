//! The messages of etcd's API, with the fields that the benchmarks use.
#![expect(
    missing_docs,
    reason = "the fields have the names and the meaning of those in etcd's API"
)]

use bytes::Bytes;
use prost::Message;

/// The length of every value.
pub const VALUE_BYTES: usize = 256;

#[derive(Clone, PartialEq, Message)]
pub struct Empty {}

#[derive(Clone, Copy, PartialEq, Message)]
pub struct Header {
    #[prost(uint64, tag = "2")]
    pub member_id: u64,
    #[prost(int64, tag = "3")]
    pub revision: i64,
}

/// The part that all responses have.
#[derive(Clone, PartialEq, Message)]
pub struct Response {
    #[prost(message, optional, tag = "1")]
    pub header: Option<Header>,
}

#[derive(Clone, PartialEq, Message)]
pub struct Status {
    #[prost(message, optional, tag = "1")]
    pub header: Option<Header>,
    #[prost(uint64, tag = "4")]
    pub leader: u64,
}

#[derive(Clone, PartialEq, Message)]
pub struct KeyValue {
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    #[prost(int64, tag = "3")]
    pub mod_revision: i64,
    #[prost(int64, tag = "4")]
    pub version: i64,
    #[prost(bytes = "bytes", tag = "5")]
    pub value: Bytes,
}

impl KeyValue {
    /// The number that [`Put::numbered`] has put into the value.
    pub fn number(&self) -> Option<usize> {
        let number = self.value.first_chunk().filter(|_| self.value.len() == VALUE_BYTES)?;
        Some(usize::from_be_bytes(*number))
    }
}

#[derive(Clone, PartialEq, Message)]
pub struct Put {
    #[prost(string, tag = "1")]
    pub key: String,
    #[prost(bytes = "vec", tag = "2")]
    pub value: Vec<u8>,
    #[prost(int64, tag = "3")]
    pub lease: i64,
}

impl Put {
    /// Sets a key to a value that begins with a number.
    pub fn numbered(key: String, number: usize) -> Self {
        let mut value = vec![b'v'; VALUE_BYTES];
        value[..size_of::<usize>()].copy_from_slice(&number.to_be_bytes());
        Self { key, value, lease: 0 }
    }
}

#[derive(Clone, PartialEq, Message)]
pub struct Txn {
    #[prost(message, repeated, tag = "1")]
    pub compare: Vec<Compare>,
    #[prost(message, repeated, tag = "2")]
    pub success: Vec<Operation>,
    #[prost(message, repeated, tag = "3")]
    pub failure: Vec<Operation>,
}

/// A comparison for equality.
#[derive(Clone, PartialEq, Message)]
pub struct Compare {
    #[prost(int32, tag = "2")]
    target: i32,
    #[prost(string, tag = "3")]
    key: String,
    #[prost(int64, optional, tag = "6")]
    mod_revision: Option<i64>,
}

impl Compare {
    /// Whether a key was last changed at this revision. Zero stands for a key that does not exist.
    pub const fn changed_at(key: String, revision: i64) -> Self {
        const MOD: i32 = 2;
        Self { target: MOD, key, mod_revision: Some(revision) }
    }
}

#[derive(Clone, PartialEq, Message)]
pub struct Operation {
    #[prost(message, optional, tag = "1")]
    pub request_range: Option<Range>,
    #[prost(message, optional, tag = "2")]
    pub request_put: Option<Put>,
    #[prost(message, optional, tag = "3")]
    pub request_delete_range: Option<Delete>,
}

#[derive(Clone, PartialEq, Message)]
pub struct Delete {
    #[prost(string, tag = "1")]
    pub key: String,
}

#[derive(Clone, PartialEq, Message)]
pub struct Compaction {
    #[prost(int64, tag = "1")]
    pub revision: i64,
    #[prost(bool, tag = "2")]
    pub physical: bool,
}

/// A linearizable read.
#[derive(Clone, PartialEq, Message)]
pub struct Range {
    #[prost(string, tag = "1")]
    pub key: String,
    #[prost(string, tag = "2")]
    pub range_end: String,
    #[prost(int64, tag = "3")]
    pub limit: i64,
    #[prost(bool, tag = "9")]
    pub count_only: bool,
}

#[derive(Clone, PartialEq, Message)]
pub struct RangeResponse {
    #[prost(message, repeated, tag = "2")]
    pub kvs: Vec<KeyValue>,
    #[prost(uint64, tag = "4")]
    pub count: u64,
}

#[derive(Clone, PartialEq, Message)]
pub struct WatchRequest {
    #[prost(message, optional, tag = "1")]
    pub create_request: Option<Watch>,
}

#[derive(Clone, PartialEq, Message)]
pub struct Watch {
    #[prost(string, tag = "1")]
    pub key: String,
    #[prost(string, tag = "2")]
    pub range_end: String,
    #[prost(bool, tag = "6")]
    pub prev_kv: bool,
    /// Zero has the server choose one.
    #[prost(uint64, tag = "7")]
    pub watch_id: u64,
}

#[derive(Clone, PartialEq, Message)]
pub struct WatchResponse {
    #[prost(uint64, tag = "2")]
    pub watch_id: u64,
    #[prost(bool, tag = "3")]
    pub created: bool,
    #[prost(bool, tag = "4")]
    pub canceled: bool,
    #[prost(string, tag = "6")]
    pub cancel_reason: String,
    #[prost(message, repeated, tag = "11")]
    pub events: Vec<Event>,
}

#[derive(Clone, PartialEq, Message)]
pub struct Event {
    #[prost(message, optional, tag = "2")]
    pub kv: Option<KeyValue>,
}

#[derive(Clone, PartialEq, Message)]
pub struct LeaseGrant {
    #[prost(uint64, tag = "1")]
    pub ttl: u64,
    #[prost(int64, tag = "2")]
    pub id: i64,
}

/// The request of the other calls for a lease.
#[derive(Clone, PartialEq, Message)]
pub struct Lease {
    #[prost(int64, tag = "1")]
    pub id: i64,
}

/// The response to a keep-alive, and to a request for the time that is left.
#[derive(Clone, PartialEq, Message)]
pub struct LeaseTime {
    #[prost(int64, tag = "3")]
    pub ttl: i64,
}
