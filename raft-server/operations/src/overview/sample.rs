//! The members of a cluster, for the tests of this crate and of the command line.

use super::cluster::ClusterOverview;
use super::member::MemberOverview;
use super::node::{Follower, ListedMember, Log, NodeOverview};

/// Voters with 100 entries each. Node 1 leads in term 2.
pub fn healthy_members(count: u64) -> Vec<MemberOverview> {
    let member = |node| {
        let follower = |node| Follower { node, match_index: 100, ..Follower::default() };
        let (last_index, commit_index, applied_index) = (100, 100, 100);
        let overview = NodeOverview {
            node,
            role: if node == 1 { "leader" } else { "follower" }.to_owned(),
            term: 2,
            leader: Some(1),
            log: Log { first_index: 1, last_index, commit_index, applied_index, ..Log::default() },
            followers: (2..=count).filter(|_| node == 1).map(follower).collect(),
            ..NodeOverview::default()
        };
        let listed = ListedMember { node, part: "voter".to_owned(), address: format!("h{node}:1") };
        MemberOverview { listed, overview: Some(overview), ..MemberOverview::default() }
    };
    (1..=count).map(member).collect()
}

/// The cluster of these members, without events.
pub fn cluster_of(members: Vec<MemberOverview>) -> ClusterOverview {
    ClusterOverview::new(None, 0, members, Vec::new())
}
