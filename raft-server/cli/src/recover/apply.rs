//! Carries out a plan.

use std::collections::BTreeMap;
use std::path::Path;

use raft_core::{
    Entry, HardState, Incarnation, LogId, LogIndex, MemberInfo, Membership, NodeId, Persist,
    PersistId, Term,
};
use raft_server_daemon::config::Member;
use raft_server_daemon::data::node_record::fingerprint_of;
use raft_server_daemon::process::exit::{Exit, Failure};
use raft_server_daemon::server::open_failure;

use raft_server_store::Version4;

use super::inspect::Inspected;
use super::plan::{Part, Plan};
use super::report::Report;

/// Writes the epoch and, if this node is the one that leads, the skip of revisions and the membership.
///
/// The epoch comes first: after a crash between the two writes the node refuses the old members and
/// still needs their votes, so that it does nothing until the command is repeated. In the other order
/// the old members could replace the entries after a recovered log.
///
/// Each write may be repeated: the epoch is that of the first attempt, and the membership is appended
/// once.
pub(super) fn apply(
    data_dir: &Path,
    inspected: &mut Inspected,
    plan: &Plan,
    members: &[Member],
    (membership, skipped_revisions): (Membership, u64),
) -> Result<(), Failure> {
    let last = inspected.recovered.terms.last();
    let record = &mut inspected.record;
    if inspected.report.pending.is_none() || record.recovered_at.is_none() {
        record.recovered_at = Some(last);
    }
    record.epoch = plan.epoch;
    // The same at all survivors, also at one that had joined a running cluster.
    record.bootstrap = Some(fingerprint_of(members));
    record.write(data_dir).map_err(|error| open_failure(&error.into()))?;
    match plan.part {
        Part::Leads { index, term } if LogIndex(index) > last.index => {
            let entry = Entry::membership(LogId::new(Term(term), LogIndex(index)), membership);
            let has_skip = LogIndex(index) > last.index.next();
            let at = LogId::new(Term(term), last.index.next());
            let skip =
                has_skip.then(|| Entry::command(at, Version4::Skip(skipped_revisions).encode()));
            // One atomic batch.
            let change = Persist {
                id: PersistId(1),
                hard_state: Some(HardState {
                    term: Term(term),
                    voted_for: None,
                    commit: inspected.recovered.hard_state.commit,
                }),
                reset: None,
                truncate_from: None,
                entries: Vec::from_iter(skip.into_iter().chain([entry])).into(),
                broken: None,
            };
            let persisted = inspected.log.persist(&[change]);
            persisted.map_err(|error| Failure::with_sources(Exit::Storage, &error))
        }
        Part::Leads { .. } | Part::Follows { .. } => Ok(()),
    }
}

/// The membership of the recovered cluster: every survivor votes. The incarnations that were inspected
/// are pinned; the settings of the cluster stay.
pub(super) fn membership(
    inspected: &Inspected,
    members: &[Member],
    others: &[Report],
) -> Membership {
    let reports = others.iter().chain([&inspected.report]);
    let incarnations: BTreeMap<u64, Incarnation> =
        reports.map(|report| (report.node, Incarnation(report.incarnation))).collect();
    let info = |member: &Member| MemberInfo {
        incarnation: incarnations.get(&member.id).copied(),
        peer_address: member.peer.clone(),
        client_address: member.client.clone(),
        ..MemberInfo::default()
    };
    let nodes: BTreeMap<NodeId, MemberInfo> =
        members.iter().map(|member| (NodeId(member.id), info(member))).collect();
    Membership {
        voters: nodes.keys().copied().collect(),
        nodes,
        settings: inspected.membership().settings,
        ..Membership::default()
    }
}
