//! The advice of a node, with the commands that its operator has.

use raft_server_node::{Exclusion, HostFinding, HostInsight, Problem, ProblemKind};
use raft_server_protocol::program_name::PROGRAM;

/// Whose commands an operator uses.
pub(super) enum Advice {
    Native,
    /// Those of `Native`, at a witness.
    Witness,
    /// The native port is closed.
    Etcd,
}

impl HostInsight for Advice {
    fn explain(&self, _findings: &mut Vec<HostFinding>) {}

    fn reword(&self, finding: &HostFinding) -> Option<String> {
        if let HostFinding::Problem(Problem {
            kind: ProblemKind::WitnessIsLearner,
            node: Some(node),
            ..
        }) = finding
        {
            return Some(format!(
                "this witness does not vote: run `{PROGRAM} members promote {node}`"
            ));
        }
        let HostFinding::Excluded(exclusion) = finding else { return None };
        let lost =
            "this member has lost its data, and the cluster waits for the earlier data directory";
        let outside = "this node is not a member: it was removed, or is not added yet; stop it";
        let founder = format!(
            "; a founder of a cluster that has never had a leader needs `{PROGRAM} log bootstrap`"
        );
        Some(match (self, exclusion) {
            (Self::Native | Self::Witness, Exclusion::DataLost { node, incarnation }) => format!(
                "{lost}: run `{PROGRAM} members replace {node} --incarnation {incarnation}`, then `{PROGRAM} \
                 members promote {node}`; if a majority has lost its data, run `{PROGRAM} recover` at a member \
                 that has kept it"
            ),
            (Self::Native, Exclusion::NotAMember { node }) => {
                format!("{outside}, or run `{PROGRAM} members add {node}=PEER/CLIENT`{founder}")
            }
            (Self::Witness, Exclusion::NotAMember { node }) => {
                let add = format!("`{PROGRAM} members add {node}=PEER/CLIENT --witness`");
                format!("{outside}, or run {add}{founder}")
            }
            (Self::Etcd, Exclusion::DataLost { node, .. }) => format!(
                "{lost}: run `etcdctl member remove {:x}` and `etcdctl member add`, and start it as that command \
                 says, with a new data directory; if a majority has lost its data, recover the cluster at a member \
                 that has kept it",
                node.get()
            ),
            (Self::Etcd, Exclusion::NotAMember { .. }) => format!(
                "{outside} and keep its data; to bring it back, run `etcdctl member add`, and start it as that \
                 command says, with a new data directory"
            ),
            _ => return None,
        })
    }
}

#[cfg(test)]
mod tests {
    use raft_core::{Incarnation, NodeId};

    use super::*;

    #[test]
    fn advice_names_the_commands_that_the_operator_has() {
        let outside = HostFinding::Excluded(Exclusion::NotAMember { node: NodeId(3) });
        assert!(Advice::Native.reword(&outside).unwrap().contains("`raft-server log bootstrap`"));
        let (node, incarnation) = (NodeId(26), Incarnation(9));
        for (exclusion, native, etcd) in [
            (
                Exclusion::DataLost { node, incarnation },
                "replace 26 --incarnation 9`",
                "remove 1a`",
            ),
            (Exclusion::NotAMember { node }, "add 26=", "add`"),
        ] {
            let text = |advice: Advice| advice.reword(&HostFinding::Excluded(exclusion)).unwrap();
            assert!(text(Advice::Native).contains(&format!("`raft-server members {native}")));
            assert!(text(Advice::Etcd).contains(&format!("`etcdctl member {etcd}")));
            assert!(!text(Advice::Etcd).contains("raft-server"));
        }
    }
}
