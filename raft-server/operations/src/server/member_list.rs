//! Compares `members` of the configuration with the members of the cluster.

use std::collections::BTreeSet;

use raft_core::NodeId;
use raft_server_protocol::program_name::PROGRAM;

/// Where the members with which a list is compared are from.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum MembersOf {
    /// The membership in the log.
    Cluster,
    /// The list of the last start. The cluster may have changed since.
    LastStart,
}

/// What to notice about a list that names other nodes than `members`; `None` if it names the same.
///
/// Such a list is no error: it names addresses to try, and may be ahead of the membership or behind it. But an
/// operator may expect that it changes the membership.
pub fn difference(
    listed: &BTreeSet<NodeId>,
    members: &BTreeSet<NodeId>,
    of: MembersOf,
) -> Option<String> {
    let commands = [(listed, members, "add"), (members, listed, "remove")];
    let command = |(from, in_other, verb): (&BTreeSet<NodeId>, &BTreeSet<NodeId>, &str)| {
        let nodes: Vec<_> = from.difference(in_other).copied().collect();
        (!nodes.is_empty()).then(|| format!("`{PROGRAM} members {verb}` for {}", text(&nodes)))
    };
    let commands: Vec<_> = commands.into_iter().filter_map(command).collect();
    let (known, condition) = match of {
        MembersOf::Cluster => ("the members of the cluster are", ""),
        MembersOf::LastStart => {
            ("at the last start it had", "unless the cluster has changed since, ")
        }
    };
    (!commands.is_empty()).then(|| {
        format!(
            "members lists the nodes {}, and {known} {}: the list changes no membership; {condition}use {}",
            text(listed),
            text(members),
            commands.join(" and ")
        )
    })
}

fn text<'a>(nodes: impl IntoIterator<Item = &'a NodeId>) -> String {
    let nodes: Vec<_> = nodes.into_iter().map(ToString::to_string).collect();
    nodes.join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn difference_names_the_commands_that_change_the_membership() {
        let nodes = |ids: &[u64]| ids.iter().copied().map(NodeId).collect::<BTreeSet<_>>();
        let of = MembersOf::Cluster;
        assert_eq!(difference(&nodes(&[1, 2, 3]), &nodes(&[1, 2, 3]), of), None);
        let text = difference(&nodes(&[1, 2, 4]), &nodes(&[1, 2, 3]), of).unwrap();
        for part in ["nodes 1, 2, 4", "members add` for 4", "members remove` for 3"] {
            assert!(text.contains(part), "{part}: {text}");
        }
    }
}
