//! Reads the members from a file `*.snap` of etcd.
//!
//! The file has a snapshot of Raft with its CRC-32C. The snapshot states the voters and the learners. Its data is the v2
//! store as JSON, with a record of each member in `/0/members/ID/raftAttributes`, and the ids in `/0/removed_members`.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use prost::Message;
use serde::Deserialize;

use super::database::EtcdMember;
use super::roster::Roster;

/// The most bytes of a file. It is small unless clients have used the v2 store.
const FILE_BYTES_MAX: u64 = 2 << 30;

#[derive(Clone, PartialEq, Message)]
struct Envelope {
    #[prost(uint32, tag = "1")]
    checksum: u32,
    #[prost(bytes = "bytes", tag = "2")]
    snapshot: bytes::Bytes,
}

#[derive(Clone, PartialEq, Message)]
struct Snapshot {
    #[prost(bytes = "bytes", tag = "1")]
    store: bytes::Bytes,
    #[prost(message, required, tag = "2")]
    metadata: Metadata,
}

#[derive(Clone, PartialEq, Message)]
struct Metadata {
    #[prost(message, required, tag = "1")]
    roles: Roles,
    #[prost(uint64, tag = "2")]
    index: u64,
    #[prost(uint64, tag = "3")]
    term: u64,
}

#[derive(Clone, PartialEq, Message)]
struct Roles {
    #[prost(uint64, repeated, tag = "1")]
    voters: Vec<u64>,
    #[prost(uint64, repeated, tag = "2")]
    learners: Vec<u64>,
}

#[derive(Deserialize)]
struct Store {
    #[serde(rename = "Root")]
    root: Root,
}

#[derive(Deserialize)]
struct Root {
    #[serde(rename = "Children")]
    children: TopLevel,
}

/// The keys of clients, which may be nested to any depth, are skipped.
#[derive(Deserialize)]
struct TopLevel {
    #[serde(rename = "0")]
    cluster: Node,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Node {
    #[serde(default)]
    value: String,
    children: Option<BTreeMap<String, Self>>,
}

/// The members at the snapshot with this term and index, or why its file is of no use.
pub(super) fn read(directory: &Path, (term, index): (u64, u64)) -> Result<Roster, String> {
    let path = directory.join(format!("{term:016x}-{index:016x}.snap"));
    let failed = |reason: &dyn std::fmt::Display| format!("{}: {reason}", path.display());
    let found = fs::metadata(&path).map_err(|error| failed(&error))?;
    // Opening a pipe would wait for its writer.
    if !found.is_file() || found.len() > FILE_BYTES_MAX {
        return Err(failed(&"it is no file of at most 2 GiB"));
    }
    let bytes = fs::read(&path).map_err(|error| failed(&error))?;
    decode(bytes.into(), (term, index)).ok_or_else(|| failed(&"it is damaged"))
}

fn decode(bytes: bytes::Bytes, last: (u64, u64)) -> Option<Roster> {
    let envelope = Envelope::decode(bytes).ok()?;
    let is_intact = crc32c::crc32c(&envelope.snapshot) == envelope.checksum;
    let Snapshot { store, metadata } = Snapshot::decode(envelope.snapshot).ok()?;
    if !is_intact || (metadata.term, metadata.index) != last {
        return None;
    }
    let cluster = serde_json::from_slice::<Store>(&store).ok()?.root.children.cluster;
    let mut roster = Roster::default();
    for (id, node) in cluster.below("members") {
        let record = &node.child("raftAttributes")?.value;
        let id = u64::from_str_radix(id, 16).ok()?;
        roster.records.insert(id, EtcdMember { id, ..serde_json::from_str(record).ok()? });
    }
    for (id, _) in cluster.below("removed_members") {
        roster.removed.insert(u64::from_str_radix(id, 16).ok()?);
    }
    roster.voters.extend(metadata.roles.voters);
    roster.learners.extend(metadata.roles.learners);
    roster.voters.iter().all(|id| roster.records.contains_key(id)).then_some(roster)
}

impl Node {
    fn child(&self, name: &str) -> Option<&Self> {
        self.children.as_ref()?.get(name)
    }

    fn below(&self, name: &str) -> impl Iterator<Item = (&String, &Self)> {
        self.child(name).and_then(|it| it.children.as_ref()).into_iter().flatten()
    }
}
