//! The data directory of a node or of a host, and what the run knows about it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use raft_core::ports::{LogReader, LogStore, SnapshotSource, SnapshotStore};
use raft_core::{GroupId, Incarnation, LogId, NodeId, Payload, Recovered};
use raft_server_node::{BoxError, HistoryId, Removal, Retirement};
use raft_storage::shared_log::{SharedLog, SharedLogOptions};
use raft_storage::{MemSnapshotStores, SnapshotStores};

use super::backup::writes_in;
use crate::node_swarm::disk::Disk;
use crate::node_swarm::journal::{decode, encode_all};

/// A single node has only group 0.
pub(super) struct Directory {
    pub(super) disk: Arc<Disk>,
    /// The step of the operator that has created it; 0 if its machine was never set up.
    pub(super) step: u64,
    is_of_host: bool,
    replicas: BTreeMap<GroupId, Replica>,
}

/// What was observed of the data of one group in a directory.
#[derive(Clone, Default)]
pub(super) struct Replica {
    /// The longest state that its state machines had.
    pub(super) writes: Vec<u64>,
    /// `None` for a member that joins.
    pub(super) beginning: Option<Beginning>,
    /// Set when it first starts.
    pub(super) incarnation: Option<Incarnation>,
    pub(super) first_start: Duration,
    pub(super) last_start: Duration,
    /// With the time at which it was first reported.
    pub(super) history: Option<(HistoryId, Duration)>,
    /// Whether its latest process has reported that as established.
    pub(super) is_established: bool,
    /// Why its latest process has stopped for good, or has not started.
    pub(super) retirement: Option<Retirement>,
    /// The proof in an event of its host that the operator has not acted on.
    pub(super) proof: Option<Removal>,
}

/// How a founder was set up. Those with equal ones can begin a history.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Beginning {
    pub(super) step: u64,
    pub(super) founders: BTreeSet<NodeId>,
    /// The length of the state that it begins with.
    pub(super) first_state: Option<usize>,
    pub(super) token: u64,
    pub(super) is_explicit: bool,
}

impl Directory {
    pub(super) fn empty(incarnation: Incarnation, step: u64, is_of_host: bool) -> Self {
        Self {
            disk: Arc::new(Disk::empty(incarnation)),
            step,
            is_of_host,
            replicas: BTreeMap::new(),
        }
    }

    pub(super) fn replica(&mut self, group: GroupId) -> &mut Replica {
        self.replicas.entry(group).or_default()
    }

    /// A copy of everything, as a snapshot of the volume is.
    pub(super) fn copy(&self) -> Self {
        let snapshots = self.copy_snapshots().expect("stores in memory do not fail");
        let disk =
            Disk { log: self.disk.log.clone(), snapshots, ..Disk::empty(self.disk.incarnation) };
        Self { disk: Arc::new(disk), replicas: self.replicas.clone(), ..*self }
    }

    /// The writes of a group that are stored: those of a snapshot, and of all entries after it.
    pub(super) fn writes(&self, group: GroupId) -> Vec<u64> {
        self.read_writes(group).expect("a log continues one of its snapshots")
    }

    fn copy_snapshots(&self) -> Result<MemSnapshotStores, BoxError> {
        let copy = MemSnapshotStores::new();
        for (group, incarnation) in self.disk.snapshots.list()? {
            let from = self.disk.snapshots.of_group(group, incarnation)?;
            let to = copy.of_group(group, incarnation)?;
            for snapshot in from.list() {
                let mut data = vec![0; usize::try_from(snapshot.size_bytes)?];
                encode_all(&writes_of(&*from, snapshot.last)?).read(&mut data)?;
                let mut writer = to.create(snapshot.last, snapshot.membership)?;
                writer.write(&data)?;
                writer.finish()?;
            }
        }
        Ok(copy)
    }

    fn read_writes(&self, group: GroupId) -> Result<Vec<u64>, BoxError> {
        let log =
            self.open(group)?.filter(|it| !raft_server_node::is_witness_store(&*it.snapshots));
        let Some(mut log) = log else { return Ok(Vec::new()) };
        let (terms, stored) = (&log.recovered.terms, log.snapshots.list());
        let (mut writes, mut read) = match stored.iter().rfind(|it| terms.contains(it.last)) {
            Some(snapshot) => (writes_of(&*log.snapshots, snapshot.last)?, snapshot.last),
            None => (Vec::new(), LogId::ORIGIN),
        };
        while read != terms.last() {
            let entries = log.reader.read(read.index.next(), terms.last().index, u64::MAX)?;
            read = entries.last().ok_or("the log lacks entries")?.id;
            for entry in entries {
                if let Payload::Command(command) = entry.payload {
                    writes.extend(decode(&command));
                }
            }
        }
        Ok(writes)
    }

    fn open(&self, group: GroupId) -> Result<Option<OpenLog>, BoxError> {
        let mut store = self.disk.log.clone();
        let (incarnation, recovered, reader, _shared) = if self.is_of_host {
            let log = SharedLog::open(Box::new(store), SharedLogOptions::default())?;
            let found = log.groups().find(|&(other, _)| other == group).zip(log.recovered(group));
            let Some(((_, incarnation), recovered)) = found else { return Ok(None) };
            (incarnation, recovered, log.reader(group), Some(log))
        } else {
            (self.disk.incarnation, store.recover()?, store.reader(), None)
        };
        let snapshots = self.disk.snapshots.of_group(group, incarnation)?;
        Ok(Some(OpenLog { recovered, reader, snapshots, _shared }))
    }
}

struct OpenLog {
    recovered: Recovered,
    reader: Box<dyn LogReader>,
    snapshots: Arc<dyn SnapshotStore>,
    /// The reader of a group ends with it.
    _shared: Option<SharedLog>,
}

fn writes_of(store: &dyn SnapshotStore, last: LogId) -> Result<Vec<u64>, BoxError> {
    Ok(writes_in(&mut *store.open(last)?.ok_or("a listed snapshot is missing")?))
}
