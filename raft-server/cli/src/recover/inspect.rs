//! Reads a data directory.

use std::path::Path;

use raft_core::ports::{LogStore, SnapshotStore};
use raft_core::{LogId, Membership, NodeId, Recovered};
use raft_server_daemon::config::LogStoreKind;
use raft_server_daemon::data::node_log;
use raft_server_daemon::data::node_record::NodeRecord;
use raft_server_daemon::process::exit::{Exit, Failure};
use raft_server_daemon::server::{
    LOG_DIRECTORY, SNAPSHOT_DIRECTORY, STORE_DIRECTORY, check_formats, open_failure, store_failure,
};
use raft_server_store::{KvOptions, KvStateMachine};
use raft_storage::FileSnapshotStore;

use super::plan::TERMS_SKIPPED;
use super::report::{PendingRecovery, Report};

/// A data directory whose stores are open: no node runs on it meanwhile.
pub(super) struct Inspected {
    pub(super) record: NodeRecord,
    pub(super) log: Box<dyn LogStore>,
    pub(super) recovered: Recovered,
    pub(super) report: Report,
}

impl Inspected {
    /// Opens the stores of a data directory and reads what they hold. Nothing that was acknowledged
    /// is changed.
    pub(super) fn open(data_dir: &Path) -> Result<Self, Failure> {
        let record = NodeRecord::read(data_dir).map_err(|error| open_failure(&error.into()))?;
        let Some(record) = record else {
            let message = format!("{} is not the data directory of a node", data_dir.display());
            return Err(Failure::new(Exit::Config, message));
        };
        let identity = record.identity;
        check_formats(data_dir, &identity)?;
        let log_dir = data_dir.join(LOG_DIRECTORY);
        let mut log = node_log::open(&log_dir, identity, LogStoreKind::default())
            .map_err(|error| open_failure(&error))?;
        let recovered =
            log.recover().map_err(|error| Failure::with_sources(Exit::Storage, &error))?;
        let store_dir = data_dir.join(STORE_DIRECTORY);
        let store = KvStateMachine::open(&store_dir, identity, &KvOptions::default())
            .map_err(|error| store_failure(&error))?;
        let snapshot_dir = data_dir.join(SNAPSHOT_DIRECTORY);
        let snapshots = FileSnapshotStore::open(snapshot_dir, identity)
            .map_err(|error| open_failure(&error))?;
        let applied_index = store.applied_id().index.get();
        let snapshots = snapshots.list().iter().map(|held| held.last.index.get()).collect();
        let report = report(&record, &recovered, applied_index, snapshots);
        Ok(Self { record, log, recovered, report })
    }

    /// Whether an earlier attempt of a recovery has appended this membership.
    pub(super) fn is_recovered_with(&self, membership: &Membership) -> bool {
        self.report.pending.is_some_and(|pending| pending.has_membership)
            && self.membership() == *membership
    }

    /// Whether an earlier attempt skips revisions; `None` unless it has appended to this log.
    pub(super) fn pending_skip(&self) -> Option<bool> {
        let has_appended = self.report.pending.is_some_and(|pending| pending.has_membership);
        self.record.recovered_at.filter(|_| has_appended).map(|it| has_skip(it, &self.recovered))
    }

    /// The membership in force; without members if there is none.
    pub(super) fn membership(&self) -> Membership {
        let last = self.recovered.memberships.last();
        last.map(|(_, membership)| membership.clone()).unwrap_or_default()
    }
}

fn report(
    record: &NodeRecord,
    recovered: &Recovered,
    applied_index: u64,
    snapshots: Vec<u64>,
) -> Report {
    let (identity, hard_state) = (record.identity, recovered.hard_state);
    let last = recovered.terms.last();
    let (version, membership) = recovered.memberships.last().cloned().unwrap_or_default();
    let ids = |set: &std::collections::BTreeSet<NodeId>| set.iter().map(|id| id.get()).collect();
    let pending = pending(record, recovered);
    Report {
        format: Report::format(),
        cluster: identity.cluster.to_string(),
        node: identity.node.get(),
        incarnation: identity.incarnation.get(),
        epoch: record.epoch,
        term: hard_state.term.get(),
        voted_for: hard_state.voted_for.map(NodeId::get),
        first_index: recovered.base.index.next().get(),
        last_index: last.index.get(),
        last_term: last.term.get(),
        commit_index: hard_state.commit.max(recovered.base.index).get(),
        applied_index,
        snapshots,
        membership_version: version.get(),
        voters: ids(&membership.voters),
        outgoing: ids(&membership.outgoing),
        learners: ids(&membership.learners),
        broken: recovered
            .broken
            .as_ref()
            .map(|mark| format!("entry {}: {}", mark.index, mark.reason)),
        is_in_operation: record.recovered_at.is_some() && pending.is_none(),
        pending,
    }
}

/// The recovery that was begun in this directory, if the log holds nothing of the recovered cluster but
/// its membership, and the skip of revisions before it.
///
/// The first entry of a leader is no membership, so that a log is never the same again once that cluster
/// has had one.
fn pending(record: &NodeRecord, recovered: &Recovered) -> Option<PendingRecovery> {
    let epoch_before = record.epoch.checked_sub(1)?;
    let last = recovered.terms.last();
    let Some(before) = record.recovered_at else {
        // Release 0.1.0 did not record it. Every recovery skips terms, in the log of one survivor.
        let is_pending =
            recovered.hard_state.term.get() < record.epoch.saturating_mul(TERMS_SKIPPED);
        return is_pending.then_some(PendingRecovery { epoch_before, has_membership: false });
    };
    let appended = last.index.distance_from(before.index);
    let memberships = recovered.memberships.iter().filter(|(index, _)| *index > before.index);
    let of_recovery = memberships.count() as u64 + u64::from(has_skip(before, recovered));
    (recovered.terms.contains(before) && of_recovery == appended)
        .then_some(PendingRecovery { epoch_before, has_membership: appended > 0 })
}

/// Whether the entry after `before` is the skip of a recovery: it has the term of the membership that follows it.
fn has_skip(before: LogId, recovered: &Recovered) -> bool {
    let (skip, term_at) = (before.index.next(), |index| recovered.terms.term_at(index));
    let first = recovered.memberships.iter().map(|(index, _)| *index).find(|it| *it > before.index);
    first == Some(skip.next())
        && term_at(skip) == term_at(skip.next())
        && term_at(skip)
            .is_some_and(|it| it.get() >= before.term.get().saturating_add(TERMS_SKIPPED))
}
