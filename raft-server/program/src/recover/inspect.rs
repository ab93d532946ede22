//! The data directory of a stopped node.

use std::path::Path;

use raft_core::ports::SnapshotStore;
use raft_server_node::Origin;
use raft_server_node::recovery::{Plan, RecoveryMark, RecoveryRequest, StoppedLog};
use raft_server_operations::config::{LogStoreKind, Member, MemoryBudget};
use raft_server_operations::data::node_log;
use raft_server_operations::data::node_record::{NodeRecord, fingerprint_of};
use raft_server_operations::process::exit::{Exit, Failure};
use raft_server_operations::server::{
    LOG_DIRECTORY, SNAPSHOT_DIRECTORY, Storage, check_formats, open_failure,
};
use raft_storage::FileSnapshotStore;

/// A data directory whose log is open: no node runs on it meanwhile.
pub(super) struct Inspected {
    pub(super) record: NodeRecord,
    pub(super) log: StoppedLog,
}

impl Inspected {
    /// Opens the stores of a data directory and reads what they hold. Nothing that was acknowledged
    /// is changed.
    pub(super) fn open(storage: &impl Storage, data_dir: &Path) -> Result<Self, Failure> {
        let record = NodeRecord::read(data_dir).map_err(|error| open_failure(&error.into()))?;
        let Some(record) = record else {
            let message = format!("{} is not the data directory of a node", data_dir.display());
            return Err(Failure::new(Exit::Config, message));
        };
        let NodeRecord { identity, epoch, recovered_at, origin, .. } = record;
        check_formats(storage, data_dir, &identity)?;
        let log_dir = data_dir.join(LOG_DIRECTORY);
        let log = node_log::open(&log_dir, identity, LogStoreKind::default(), MemoryBudget::FULL)
            .map_err(|error| open_failure(&error))?;
        let applied = (!record.is_witness).then(|| storage.applied(data_dir, identity));
        let applied = applied.transpose()?.unwrap_or_default();
        let snapshot_dir = data_dir.join(SNAPSHOT_DIRECTORY);
        let snapshots = FileSnapshotStore::open(snapshot_dir, identity)
            .map_err(|error| open_failure(&error))?;
        let snapshots: Vec<_> = snapshots.list().iter().map(|held| held.last.index).collect();
        let mark = RecoveryMark { epoch, recovered_at, origin: origin.map(Origin) };
        let log = StoppedLog::read(log, identity, mark, applied, &snapshots)
            .map_err(|error| Failure::with_sources(Exit::Storage, &error))?;
        Ok(Self { record, log })
    }

    /// Carries out a plan: writes the identity file, and then the log. Each write may be repeated.
    pub(super) fn apply(
        &mut self,
        data_dir: &Path,
        plan: &Plan,
        request: &RecoveryRequest,
        members: &[Member],
    ) -> Result<(), Failure> {
        let (mark, record) = (self.log.mark_after(plan, request), &mut self.record);
        (record.epoch, record.recovered_at) = (mark.epoch, mark.recovered_at);
        (record.origin, record.yielded) = (mark.origin.map(|origin| origin.0), None);
        // The same at all survivors, also at one that had joined a running cluster.
        record.bootstrap = Some(fingerprint_of(members));
        record.write(data_dir).map_err(|error| open_failure(&error.into()))?;
        self.log.append(plan, request).map_err(|error| Failure::with_sources(Exit::Storage, &error))
    }
}
