//! The recovery of a node that continues as the only member, for etcd's `--force-new-cluster`.

use std::path::Path;

use raft_core::Term;
use raft_server_node::recovery::{Force, RecoveryRequest};
use raft_server_operations::config::Member;
use raft_server_operations::data::node_record::first_membership;
use raft_server_operations::process::exit::{Exit, Failure};
use raft_server_operations::server::Storage;
use raft_server_operations::server::restore::term_floor;

use super::inspect::Inspected;

/// Makes a stopped node the only member, at `address` unless its log has another one. As in etcd, it skips no
/// revisions. Returns false if the node is the only member already, also after a call that was interrupted.
pub fn continue_alone(
    storage: &impl Storage,
    data_dir: &Path,
    address: String,
) -> Result<bool, Failure> {
    let mut inspected = Inspected::open(storage, data_dir)?;
    let (node, membership) = (inspected.record.identity.node, inspected.log.membership());
    let report = inspected.log.report();
    let is_alone =
        report.voters == [node.get()] && report.outgoing.is_empty() && report.learners.is_empty();
    if is_alone && report.pending.is_none_or(|pending| pending.has_membership) {
        return Ok(false);
    }
    let info = membership.nodes.get(&node).cloned().unwrap_or_default();
    let peer = if info.peer_address.is_empty() { address } else { info.peer_address };
    let members = [Member { id: node.get(), peer, client: info.client_address }];
    let request = RecoveryRequest {
        survivors: first_membership(&members).nodes,
        others: Vec::new(),
        force: Force::Yes,
        first_command: None,
        term_floor: term_floor(Term(report.last_term), None),
    };
    let plan = inspected.log.plan(&request).map_err(|objection| {
        Failure::new(Exit::Config, format!("--force-new-cluster is refused: {objection}"))
    })?;
    // The next starts take the members to dial from the record.
    (inspected.record.members, inspected.record.addresses) = ([node].into(), members.to_vec());
    inspected.apply(data_dir, &plan, &request, &members).map(|()| true)
}
