//! The members of a cluster, as a node lists them for one that is to join.

use bytes::{Buf, BufMut, Bytes};
use raft_core::{ClusterId, LogIndex, MEMBERS_MAX, Membership, NodeId};

/// The response to a [`MembersQuestion`](crate::MembersQuestion).
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct ClusterMembers {
    /// The cluster.
    pub cluster: ClusterId,
    /// The index of the configuration that has these members. It may not be committed.
    pub version: LogIndex,
    /// The members, with ascending ids.
    pub members: Vec<ClusterMember>,
    /// The [introduction](raft_core::ports::Inbox::introduction) of the node that has responded; empty if it has none.
    pub introduction: Bytes,
}

/// One member of a cluster.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct ClusterMember {
    /// Its id.
    pub node: NodeId,
    /// Where the other nodes reach it, as `host:port`; empty if the configuration does not say.
    pub peer_address: String,
    /// Whether it is a learner.
    pub is_learner: bool,
    /// Whether the cluster admits only one incarnation of it, as it does soon after its first start. A node
    /// without data cannot take its place then.
    pub has_started: bool,
}

impl ClusterMember {
    /// The members of a configuration.
    #[must_use]
    pub fn all_of(membership: &Membership) -> Vec<Self> {
        let member = |node| Self {
            node,
            peer_address: membership
                .nodes
                .get(&node)
                .map(|info| info.peer_address.clone())
                .unwrap_or_default(),
            is_learner: membership.learners.contains(&node),
            has_started: membership.incarnation(node).is_some(),
        };
        membership.members().into_iter().map(member).collect()
    }
}

impl ClusterMembers {
    pub(crate) fn encode(&self, buffer: &mut Vec<u8>) {
        let members = &self.members[..self.members.len().min(MEMBERS_MAX)];
        buffer.put_u128(self.cluster.0);
        buffer.put_u64(self.version.get());
        buffer.put_u16(u16::try_from(members.len()).expect("at most MEMBERS_MAX"));
        for member in members {
            // No configuration has a longer address.
            let length = u16::try_from(member.peer_address.len()).unwrap_or_default();
            buffer.put_u64(member.node.get());
            buffer.put_u8(u8::from(member.is_learner) | u8::from(member.has_started) << 1);
            buffer.put_u16(length);
            buffer.put_slice(&member.peer_address.as_bytes()[..usize::from(length)]);
        }
        buffer.put_slice(&self.introduction);
    }

    /// Decodes a list; `None` if the bytes are none. The introduction follows the last member.
    pub(crate) fn decode(mut bytes: &[u8]) -> Option<Self> {
        let cluster = ClusterId(bytes.try_get_u128().ok()?);
        let version = LogIndex(bytes.try_get_u64().ok()?);
        let count = usize::from(bytes.try_get_u16().ok()?);
        if count > MEMBERS_MAX {
            return None;
        }
        let mut members = Vec::new();
        for _ in 0..count {
            let node = NodeId(bytes.try_get_u64().ok()?);
            let flags = bytes.try_get_u8().ok()?;
            let length = usize::from(bytes.try_get_u16().ok()?);
            let (address, rest) = bytes.split_at_checked(length)?;
            bytes = rest;
            // It reaches logs and files.
            let address = str::from_utf8(address).ok().filter(|it| !it.contains(char::is_control));
            members.push(ClusterMember {
                node,
                peer_address: address?.to_owned(),
                is_learner: flags & 1 != 0,
                has_started: flags & 2 != 0,
            });
        }
        Some(Self { cluster, version, members, introduction: Bytes::copy_from_slice(bytes) })
    }
}
