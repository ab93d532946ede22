//! Three nodes of `raft-server`.

use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use raft_core::ports::{
    ApplyError, LogReader, LogStore, PeerAddress, QueryError, SnapshotSource, StateMachine,
    StorageFailure, StoreError,
};
use raft_core::{ClusterId, LogId, LogIndex, Membership, NodeId, Persist, Recovered};
use raft_server_node::{Node, NodeHandle};
use raft_storage::{MemLogStore, new_identity};
use raft_transport_mem::Hub;

use crate::disk::Disk;
use crate::load::{Leader, Load};

pub async fn measure(load: Load, disk: Option<&Path>) -> anyhow::Result<f64> {
    let (hub, members, mut nodes) = (Hub::new(), [1, 2, 3].map(NodeId), Vec::new());
    for member in members {
        let (identity, hub) = (new_identity(ClusterId(1), member), hub.clone());
        let mut settings = raft_core::Settings::default();
        settings.election_timeout_min = Duration::from_secs(5);
        let node = Node::builder()
            .identity(identity, settings)
            .bootstrap(Membership::of_voters(members))
            .peers(members.map(|node| PeerAddress::new(node, "")).into())
            .state_machine(Stateless)
            .connect(move |inbox| Ok(hub.join(identity, inbox)));
        let node = match disk {
            Some(directory) => node.store(SyncedLog(MemLogStore::new(), Disk::create(directory)?)),
            None => node.store(MemLogStore::new()),
        };
        nodes.push(node.start().await?);
    }
    nodes[0].campaign().await;
    nodes[0].wait_for_leader(Duration::from_secs(30)).await?;
    let rate = load.run(&nodes[0]).await;
    for node in nodes {
        node.shutdown().await;
    }
    rate
}

impl Leader for NodeHandle {
    async fn write(&self) -> anyhow::Result<()> {
        self.propose(Bytes::new()).await?;
        Ok(())
    }
}

struct SyncedLog(MemLogStore, Disk);

impl LogStore for SyncedLog {
    raft_core::without! { directory }

    fn recover(&mut self) -> Result<Recovered, StoreError> {
        self.0.recover()
    }

    fn persist(&mut self, changes: &[Persist]) -> Result<(), StoreError> {
        self.0.persist(changes)?;
        let synced = self.1.sync(changes.iter().map(|change| change.entries.len()).sum());
        synced.map_err(|error| StoreError::Io { operation: "a sync".into(), source: error.into() })
    }

    fn compact(&mut self, up_to: LogId) -> Result<(), StoreError> {
        self.0.compact(up_to)
    }

    fn reader(&self) -> Box<dyn LogReader> {
        self.0.reader()
    }
}

struct Stateless;

impl StateMachine for Stateless {
    raft_core::without! {
        replays_to apply_membership staged_bytes state_digest initial_digest defer_digests
        state_check
    }

    fn applied(&mut self) -> Result<LogIndex, StorageFailure> {
        Ok(LogIndex::ZERO)
    }

    fn durable_applied(&mut self) -> Result<LogIndex, StorageFailure> {
        Ok(LogIndex::ZERO)
    }

    fn apply(&mut self, _: LogId, _: &Bytes) -> Result<Bytes, ApplyError> {
        Ok(Bytes::new())
    }

    fn flush(&mut self, _: LogId) -> Result<(), StorageFailure> {
        Ok(())
    }

    fn never_blocks(&self) -> bool {
        true
    }

    fn query(&mut self, _: &Bytes) -> Result<Bytes, QueryError> {
        Ok(Bytes::new())
    }

    fn capture(&mut self) -> Result<Box<dyn SnapshotSource>, StorageFailure> {
        Ok(Box::new(Bytes::new()))
    }

    fn restore(&mut self, _: LogId, _: &mut dyn SnapshotSource) -> Result<(), StorageFailure> {
        Ok(())
    }
}
