//! What must agree between the nodes of a cluster, and what should.

use std::collections::BTreeSet;
use std::path::Path;

use raft_server_operations::certificates::{Certificate, pem};
use raft_server_operations::config::{Config, Span};
use raft_server_operations::terminal::printable::one_line;
use raft_transport_quic::tls::PeerRules;

use super::findings::Findings;
use super::read::{Files, Holder, Node};

/// The name of a setting, and its value in a configuration.
type Setting = (&'static str, fn(&Config) -> String);

/// A cluster does not work, or is not safe, if these differ.
const MUST_AGREE: [Setting; 5] = [
    ("cluster_id", |config| config.cluster.to_string()),
    ("members", |config| {
        config.members.iter().map(ToString::to_string).collect::<Vec<_>>().join(",")
    }),
    ("witnesses", |config| format!("{:?}", config.witnesses)),
    ("peer_identity", |config| {
        let kinds = [("uri", PeerRules::Uri), ("none", PeerRules::Unauthenticated)];
        let found = kinds.into_iter().find(|(_, rules)| *rules == config.peer_rules);
        found.map_or("address", |(name, _)| name).to_owned()
    }),
    ("lease", |config| config.raft.lease.is_some().to_string()),
];

/// If these differ, what a client gets depends on the node that it reaches, or on the leader.
const SHOULD_AGREE: [Setting; 8] = [
    ("self_repair", |config| config.self_repair.is_some().to_string()),
    ("election_timeout", |config| Span(config.raft.election_timeout_min).to_string()),
    ("heartbeat_interval", |config| Span(config.raft.heartbeat_interval).to_string()),
    ("pre_vote", |config| config.raft.pre_vote.to_string()),
    ("check_quorum", |config| config.raft.check_quorum.to_string()),
    ("limit_command_bytes", |config| config.raft.limits.command_bytes_max.to_string()),
    ("limit_leases", |config| config.services.limits.leases_max.to_string()),
    ("etcd_security", |config| {
        let name = config
            .etcd
            .as_ref()
            .and_then(|port| clap::ValueEnum::to_possible_value(&port.security));
        name.map_or_else(|| "unused".to_owned(), |name| name.get_name().to_owned())
    }),
];

/// Compares each node with the first one, and each certificate with all others.
pub(super) fn compare(files: &Files, findings: &mut Findings) {
    let Some((first, others)) = files.nodes.split_first() else { return };
    for (position, node) in others.iter().enumerate() {
        let differs = |(name, value): &Setting| {
            let (expected, found) = (value(&first.config), value(&node.config));
            let (one, other) = (first.path.display(), node.path.display());
            (expected != found)
                .then(|| format!("{name} is {expected} in {one}, but {found} in {other}"))
        };
        findings.problems.extend(MUST_AGREE.iter().filter_map(differs));
        findings.warn(SHOULD_AGREE.iter().filter_map(differs));
        findings.problems.extend(same_id(&files.nodes[..=position], node));
        findings.problems.extend(other_roles(first, node));
        findings.warn(other_trust(first, node));
    }
    findings
        .problems
        .extend(files.holders.iter().filter_map(|holder| refusal(holder, &files.holders)));
    for Holder { path, tls } in &files.holders {
        let holder = tls.identity();
        if holder.node().is_none() && holder.cluster() != first.config.cluster {
            findings.problems.push(format!(
                "{} has the certificate of {holder}, of another cluster",
                path.display()
            ));
        }
    }
    let ids: BTreeSet<_> = files.nodes.iter().map(|node| node.config.node).collect();
    let listed = first.config.member_ids();
    findings
        .warn(listed.difference(&ids).map(|id| format!("no valid file of node {id} was compared")));
}

fn same_id(earlier: &[Node], node: &Node) -> Option<String> {
    let id = node.config.node;
    let other = earlier.iter().find(|other| other.config.node == id)?;
    Some(format!("{} and {} both have node_id {id}", other.path.display(), node.path.display()))
}

/// The order and the grouping of roles do not count.
fn other_roles(first: &Node, node: &Node) -> Option<String> {
    let right = first.rights.symmetric_difference(&node.rights).next()?;
    let (with, without) = if first.rights.contains(right) { (first, node) } else { (node, first) };
    let other = if without.rights.is_empty() {
        "has no roles, and lets every client read and write"
    } else {
        "does not"
    };
    Some(format!(
        "roles differ: {} lets {right}, and {} {other}",
        with.path.display(),
        without.path.display()
    ))
}

/// These files differ for a while when they are replaced, one node after the other.
fn other_trust(first: &Node, node: &Node) -> Vec<String> {
    let read = |path: &Path| Certificate::read_all(path).ok().map(BTreeSet::from_iter);
    let of_nodes = |node: &Node| read(&node.config.tls.as_ref()?.ca);
    let of_clients =
        |node: &Node| node.config.client_ca.as_deref().map_or_else(|| of_nodes(node), read);
    let lists = |node: &Node| {
        let blocks = node.config.revocation_lists.as_ref().and_then(|path| pem::read(path).ok());
        blocks.map(|blocks| blocks.into_iter().map(|block| block.contents).collect::<BTreeSet<_>>())
    };
    let has_client_ca = first.config.client_ca.is_some() || node.config.client_ca.is_some();
    let compared = [
        ("authorities (tls_ca)", of_nodes(first) != of_nodes(node)),
        (
            "authorities of clients (tls_client_ca)",
            has_client_ca && of_clients(first) != of_clients(node),
        ),
        ("revocation lists (tls_crl)", lists(first) != lists(node)),
    ];
    let (one, other) = (first.path.display(), node.path.display());
    let different = compared.into_iter().filter(|(_, differs)| *differs);
    different.map(|(what, _)| format!("{one} and {other} have different {what}")).collect()
}

/// Who refuses the certificate of a holder, with the reason of the first.
fn refusal(holder: &Holder, all: &[Holder]) -> Option<String> {
    let refusals: Vec<_> = all
        .iter()
        .filter_map(|other| Some((&other.path, other.tls.refusal_of(&holder.tls)?)))
        .collect();
    let reason = one_line(&refusals.first()?.1);
    let paths: Vec<_> = refusals.iter().map(|(path, _)| path.display().to_string()).collect();
    Some(format!(
        "the certificate of {} is refused by {}: {reason}",
        holder.path.display(),
        paths.join(", ")
    ))
}
