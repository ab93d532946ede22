//! What a node reports about itself.
//!
//! Nodes of different releases exchange this document as JSON. Unknown fields are ignored and missing ones have
//! their defaults. Roles and kinds are texts, so that a later release may add some.

use std::time::SystemTime;

use serde::{Deserialize, Serialize};

use super::chart_point::ChartPoint;
use super::host::HostFigures;

/// The state of one node at one moment.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeOverview {
    pub cluster: String,
    pub node: u64,
    pub incarnation: Option<u64>,
    pub release: String,
    /// The moment, by the clock of the node.
    pub unix_microseconds: Option<i64>,
    pub(crate) uptime_seconds: Option<u64>,
    /// `follower`, `pre-candidate`, `candidate` or `leader`.
    pub role: String,
    pub term: u64,
    /// The leader that the node is in contact with; the node itself if it leads.
    pub leader: Option<u64>,
    /// The most urgent problem that the node knows.
    pub problem: Option<String>,
    pub membership_version: u64,
    pub members: Vec<ListedMember>,
    pub log: Log,
    /// The transfers of snapshots that are in progress.
    pub transfers: Vec<Transfer>,
    /// Empty unless the node leads.
    pub followers: Vec<Follower>,
    /// At a leader with a witness: the full voters that are up to date, or that the witness can bring up to date.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) full_copies: Option<u64>,
    /// The peers that are connected over TCP, because UDP does not get through.
    pub peers_over_tcp: Vec<u64>,
    /// Reads since the start, without those that failed.
    pub reads: Option<u64>,
    /// The times from the proposal of a command at this node to its result.
    pub(crate) write_times: Option<Histogram>,
    /// The times to make a batch of entries durable.
    pub(crate) sync_times: Option<Histogram>,
    pub services: Option<Services>,
    pub store: Option<Store>,
    pub disk: Option<Disk>,
    /// Set by a host of many groups. Its members are the hosts, and it has no term, leader or indexes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub host: Option<HostFigures>,
    /// Negative once the certificate has expired.
    pub certificate_seconds_left: Option<i64>,
    /// Whether the node warns of the expiry.
    pub(crate) certificate_expires_soon: bool,
    /// What `raft-server explain` shows beside the problem.
    pub findings: Vec<Finding>,
    /// The last events, the oldest first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub events: Vec<ProtocolEvent>,
    /// The figures of the last hour, the oldest first; empty without an HTTP port.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) history: Vec<ChartPoint>,
}

/// A member in the membership of a node.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ListedMember {
    pub node: u64,
    /// `voter`, `witness`, `outgoing voter` or `learner`; `not a member` for a node that waits to be added.
    pub part: String,
    /// The address of its client port.
    pub address: String,
}

/// The log and the latest snapshot.
#[derive(Clone, Copy, PartialEq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Log {
    pub first_index: u64,
    pub last_index: u64,
    pub commit_index: u64,
    pub applied_index: u64,
    pub bytes: Option<u64>,
    pub snapshot_index: Option<u64>,
    pub(crate) snapshot_bytes: Option<u64>,
}

/// A transfer of a snapshot.
#[derive(Clone, Copy, PartialEq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Transfer {
    pub from: u64,
    pub to: u64,
    pub bytes: u64,
    pub size_bytes: u64,
}

/// A follower, as the leader knows it.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Follower {
    pub node: u64,
    pub match_index: u64,
    /// Whether it needs a snapshot before further entries.
    pub(crate) needs_snapshot: bool,
    /// Whether the leader is known to have no connection to it.
    pub is_disconnected: bool,
}

/// Durations since the start of the node.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Histogram {
    /// The upper bounds of the buckets, ascending.
    pub(crate) bounds_microseconds: Vec<u64>,
    /// The number of durations in each bucket, and beyond the last one.
    pub counts: Vec<u64>,
}

/// Leases and watches.
#[derive(Clone, Copy, PartialEq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Services {
    pub leases: u64,
    pub watches: u64,
    pub slow_watches: u64,
}

/// The key-value store.
#[derive(Clone, Copy, PartialEq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Store {
    pub size_bytes: u64,
    /// Without the compacted versions that are still on disk. An estimate.
    pub used_bytes: u64,
    pub keys: u64,
    pub revision: u64,
    pub compact_revision: u64,
}

/// The disk of the data directory.
#[derive(Clone, Copy, PartialEq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Disk {
    pub free_bytes: u64,
    pub reserve_bytes: u64,
    /// Whether the node would refuse writes as the leader.
    pub(crate) is_low: bool,
}

/// One thing that a node waits for.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Finding {
    pub topic: String,
    pub text: String,
}

/// Something that happened at a node.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ProtocolEvent {
    pub node: u64,
    pub unix_microseconds: i64,
    /// `start`, `role`, `vote`, `append`, `transfer`, `snapshot`, `membership`, `compaction`, `log`, `refused`,
    /// `fault` or `recovery`.
    pub kind: String,
    pub text: String,
    /// The role of the node afterwards; `down` if it does not respond.
    pub role: String,
    /// The term of the node afterwards.
    pub term: u64,
    /// The sender of the message that caused the event.
    pub received_from: Option<u64>,
    /// The receiver of the message that the event stands for.
    pub sent_to: Option<u64>,
    /// How often it happened again, with no other event between.
    pub repeats: u64,
}

impl NodeOverview {
    /// Whether the node leads, as far as it knows.
    pub fn leads(&self) -> bool {
        self.role == "leader"
    }
}

impl Transfer {
    /// The part that was transferred, rounded down.
    pub fn percent(&self) -> u64 {
        self.bytes.saturating_mul(100).checked_div(self.size_bytes).unwrap_or(100).min(100)
    }
}

/// Microseconds since 1970; zero for earlier times.
pub fn unix_microseconds(time: SystemTime) -> i64 {
    let since = time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since.as_micros()).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// During an upgrade the members run different releases.
    #[test]
    fn unknown_fields_are_ignored_and_missing_ones_have_defaults() {
        let json = r#"{"node":2,"role":"witness","later":[1],"log":{"last_index":7,"later":{}},
                       "events":[{"kind":"later"}]}"#;
        let overview: NodeOverview = serde_json::from_str(json).unwrap();
        assert_eq!((overview.node, overview.log.last_index, overview.reads), (2, 7, None));
        assert_eq!((&*overview.role, &*overview.events[0].kind), ("witness", "later"));
    }
}
