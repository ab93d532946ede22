//! A process on a machine, and the ports with which it starts.

use std::sync::Arc;

use raft_core::ports::{Inbox, PeerAddress, SnapshotError};
use raft_core::{GroupId, Identity};
use raft_server_groups::shards::Shards;
use raft_server_groups::{GroupHost, GroupHostBuilder};
use raft_server_node::{NodeBuilder, NodeHandle, SnapshotOptions};
use raft_storage::{FileLogStore, MemLogStore, SnapshotStores};

use super::network::Network;
use super::open_snapshots::OpenSnapshots;
use crate::simulation::{Machine, Port};

/// A program that has started.
#[derive(Clone)]
pub(super) enum Process {
    Node(NodeHandle),
    Host(GroupHost),
    Shards(GroupHost, Shards),
}

/// The disk and the network of a process that starts.
pub(super) struct Ports {
    pub(super) identity: Identity,
    pub(super) log: Log,
    pub(super) snapshots: OpenSnapshots,
    pub(super) network: Arc<Network>,
    pub(super) machine: Arc<Machine>,
    /// All machines.
    pub(super) peers: Vec<PeerAddress>,
}

pub(super) enum Log {
    InMemory(Port<MemLogStore>),
    InFiles(Port<FileLogStore>),
}

impl Process {
    pub(super) const fn host(&self) -> Option<&GroupHost> {
        match self {
            Self::Node(_) => None,
            Self::Host(host) | Self::Shards(host, _) => Some(host),
        }
    }

    /// The handle of a member while it runs.
    pub(super) fn member(&self, group: GroupId) -> Option<NodeHandle> {
        match self {
            Self::Node(handle) => Some(handle.clone()),
            Self::Host(host) | Self::Shards(host, _) => host.group(group),
        }
    }

    /// All members that run.
    pub(super) fn members(&self) -> Vec<NodeHandle> {
        let groups = self.host().map_or_else(|| vec![GroupId(0)], GroupHost::groups);
        groups.into_iter().filter_map(|group| self.member(group)).collect()
    }

    pub(super) async fn shut_down(&self) {
        match self {
            Self::Node(handle) => handle.shutdown().await,
            Self::Host(host) | Self::Shards(host, _) => host.shutdown().await,
        }
    }
}

impl Ports {
    /// Gives them to a single node. `on_connect` sees its inbox before the network does.
    pub(super) fn of_node(
        self,
        node: NodeBuilder,
        options: impl FnOnce(SnapshotOptions) -> SnapshotOptions,
        on_connect: impl FnOnce(&dyn Inbox) + Send + 'static,
    ) -> Result<NodeBuilder, SnapshotError> {
        let store = self.snapshots.of_group(self.identity.group, self.identity.incarnation)?;
        let node = node.snapshots(options(SnapshotOptions::shared(store))).connect(move |inbox| {
            on_connect(&*inbox);
            Ok(self.network.join(self.identity, self.machine, inbox))
        });
        Ok(match self.log {
            Log::InMemory(log) => node.store(log),
            Log::InFiles(log) => node.store(log),
        })
    }

    /// Gives them to a host of groups, which lists all machines.
    pub(super) fn of_host(self) -> GroupHostBuilder {
        let host = GroupHost::builder(self.identity)
            .peers(self.peers)
            .snapshots(self.snapshots)
            .connect(move |inbox| Ok(self.network.join(self.identity, self.machine, inbox)));
        match self.log {
            Log::InMemory(log) => host.store(log),
            Log::InFiles(log) => host.store(log),
        }
    }
}
