//! The conformance suite on one group with busy neighbours.

use raft_core::ports::{LogReader, LogStore, StoreError};
use raft_core::{GroupId, Incarnation, LogId, Persist, Recovered};
use raft_storage::conformance::StoreFactory;
use raft_storage::shared_log::SharedLog;

use super::disk::{settle, stage_garbage, tiny_slack};

const GROUP: GroupId = GroupId(2);
const NEIGHBOURS: [GroupId; 2] = [GroupId(1), GroupId(3)];

/// As the suite requires, it refuses everything after an invalid change, and writes nothing of that call.
struct OneGroup {
    log: SharedLog,
    has_failed: bool,
}

impl OneGroup {
    fn check(&self) -> Result<(), StoreError> {
        if self.has_failed { Err(StoreError::Poisoned("invalid".to_owned())) } else { Ok(()) }
    }
}

impl LogStore for OneGroup {
    raft_core::without! { directory }

    fn recover(&mut self) -> Result<Recovered, StoreError> {
        self.check().map(|()| self.log.recovered(GROUP).unwrap())
    }

    fn persist(&mut self, changes: &[Persist]) -> Result<(), StoreError> {
        self.check()?;
        for change in changes {
            stage_garbage(&mut self.log, NEIGHBOURS[0]);
            self.log.persist(GROUP, change).inspect_err(|_| self.has_failed = true)?;
            stage_garbage(&mut self.log, NEIGHBOURS[1]);
        }
        settle(&mut self.log);
        Ok(())
    }

    fn compact(&mut self, up_to: LogId) -> Result<(), StoreError> {
        self.check()?;
        self.log.compact(GROUP, up_to).map(|()| settle(&mut self.log))
    }

    fn reader(&self) -> Box<dyn LogReader> {
        self.log.reader(GROUP)
    }
}

/// Opens the store of the shared log.
struct Over(Box<dyn FnMut() -> Box<dyn LogStore>>);

impl StoreFactory for Over {
    type Store = OneGroup;

    fn open(&mut self) -> OneGroup {
        let mut log = SharedLog::open(self.0(), tiny_slack()).unwrap();
        if log.groups().next().is_none() {
            for group in NEIGHBOURS.into_iter().chain([GROUP]) {
                log.create(group, Incarnation(1)).unwrap();
            }
        }
        settle(&mut log);
        OneGroup { log, has_failed: false }
    }
}

mod mem {
    use raft_storage::MemLogStore;

    fn fresh() -> super::Over {
        let store = MemLogStore::new();
        super::Over(Box::new(move || Box::new(store.restarted())))
    }

    raft_storage::log_store_suite!(fresh());
}

mod files {
    use raft_storage::{FileLogOptions, FileLogStore};

    use crate::setup::{IDENTITY, directory_in_memory};

    fn fresh() -> super::Over {
        let directory = directory_in_memory();
        let options = FileLogOptions { segment_bytes: 16 << 10, segments_min: 2 };
        super::Over(Box::new(move || {
            let opened =
                FileLogStore::open_host(&directory, IDENTITY.cluster, IDENTITY.node, options);
            Box::new(opened.unwrap().0)
        }))
    }

    raft_storage::log_store_suite!(fresh());
}

#[cfg(feature = "rocksdb")]
mod rocks {
    use raft_storage::{RocksLogStore, RocksOptions};

    use crate::setup::IDENTITY;

    fn fresh() -> super::Over {
        let directory = tempfile::TempDir::new().unwrap();
        let options = RocksOptions::default();
        super::Over(Box::new(move || {
            let opened =
                RocksLogStore::open_host(&directory, IDENTITY.cluster, IDENTITY.node, options);
            Box::new(opened.unwrap().0)
        }))
    }

    raft_storage::log_store_suite!(fresh());
}
