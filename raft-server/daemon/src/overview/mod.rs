//! The figures of a whole cluster, for the dashboard and for `raft-server top`.
//!
//! Each node describes itself in a [`NodeOverview`] and sends it through its client port. A [`Survey`] requests
//! those of all members and derives a [`ClusterOverview`]. Neither contains keys or values of the store.

mod cluster;
mod event_ring;
mod figures;
mod member;
mod node;
mod request;
#[cfg(test)]
pub(crate) mod sample;
mod source;
mod survey;
mod verdict;

pub(crate) use cluster::ClusterOverview;
pub(crate) use event_ring::EventRing;
pub(crate) use figures::Percentiles;
pub(crate) use member::MemberOverview;
pub(crate) use node::{
    Disk, Finding, Follower, Histogram, ListedMember, Log, NodeOverview, ProtocolEvent, Services,
    Transfer, unix_microseconds,
};
pub(crate) use request::overview_at;
pub(crate) use survey::Survey;
