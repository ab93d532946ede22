//! The hosts, their addresses, and the shards with which the store begins.

use std::net::{IpAddr, SocketAddr};
use std::ops::Range;
use std::path::PathBuf;

use raft_core::NodeId;

use crate::shard::Key;

pub(crate) const HOSTS: [NodeId; 4] = [NodeId(1), NodeId(2), NodeId(3), NodeId(4)];
/// The hosts that have the first shards.
pub(crate) const FOUNDERS: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];

/// Where all hosts keep their files and listen.
#[derive(Clone)]
pub(crate) struct Layout {
    /// Has the certificates, and a directory for each host.
    pub(crate) directory: PathBuf,
    pub(crate) ip: IpAddr,
}

impl Layout {
    pub(crate) fn peer_address(&self, node: NodeId) -> SocketAddr {
        self.address(17_100, node)
    }

    pub(crate) fn client_address(&self, node: NodeId) -> SocketAddr {
        self.address(17_200, node)
    }

    fn address(&self, base_port: u16, node: NodeId) -> SocketAddr {
        let offset = u16::try_from(node.get()).expect("the node is one of HOSTS");
        SocketAddr::new(self.ip, base_port + offset)
    }
}

/// 64 ranges of 1,000 keys.
pub(crate) fn first_shards() -> impl Iterator<Item = Range<Key>> {
    (0..64).map(|number| number * 1_000..(number + 1) * 1_000)
}
