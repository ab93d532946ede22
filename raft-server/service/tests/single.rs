//! A cluster of one node in this process, which leads.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use raft_core::ports::{LogStore, StateMachine};
use raft_core::{Identity, LogId, LogIndex, Membership, NodeId, RoleKind, Term};
use raft_server_client::{Client, ClientConfig};
use raft_server_daemon::{Data, Server, start};
use raft_server_fixtures::raw_client::RawClient;
use raft_server_fixtures::setup::{StoppedOnDrop, WAIT_MAX, within};
use raft_server_fixtures::tls::Issuer;
use raft_server_node::{Node, NodeHandle};
use raft_server_protocol::commands::{Command, Op, Put};
use raft_server_protocol::space::SpaceMonitor;
use raft_server_service::native_port::{ClientApi, ClientApiConfig};
use raft_server_store::{KvOptions, KvReader, KvStateMachine};
use raft_storage::MemLogStore;
use raft_transport_mem::Hub;
use tempfile::TempDir;

use super::start::{config, environment, identity};

const IDENTITY: Identity = identity(1);
const KV: KvOptions = KvOptions { block_cache_bytes: 8 << 20, write_buffer_bytes: 8 << 20 };

/// The node and its client port.
pub(crate) struct SingleNode {
    pub(crate) issuer: Issuer,
    pub(crate) api: ClientApi,
    _node: StoppedOnDrop,
    /// The store that clients read, if it is not the one of the node.
    _read_store: Option<KvStateMachine>,
    _data: Vec<TempDir>,
}

impl SingleNode {
    pub(crate) async fn start() -> Self {
        Self::with(|_| {}).await
    }

    /// Starts the node with other settings of its client port.
    pub(crate) async fn with(
        configure: impl FnOnce(&mut ClientApiConfig) + Send + 'static,
    ) -> Self {
        Self::with_log(MemLogStore::default(), configure).await
    }

    /// Starts the node with this log. Its clients read what it applies.
    pub(crate) async fn with_log(
        log: impl LogStore + 'static,
        configure: impl FnOnce(&mut ClientApiConfig) + Send + 'static,
    ) -> Self {
        let data = tempfile::tempdir().unwrap();
        let machine = KvStateMachine::open(data.path(), IDENTITY, &KV).unwrap();
        let reader = machine.reader();
        let (issuer, api, node) = leader((machine, &data), log, reader, configure).await;
        Self { issuer, api, _node: StoppedOnDrop(node), _read_store: None, _data: vec![data] }
    }

    /// Starts the node. Its clients read these keys and values from a store that was just opened:
    /// all of it is in table files and none of it in the block cache.
    pub(crate) async fn with_cold_store(
        kvs: impl IntoIterator<Item = (String, Bytes)>,
        configure: impl FnOnce(&mut ClientApiConfig) + Send + 'static,
    ) -> Self {
        let data = vec![tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap()];
        let read_store = cold_store(&data[0], kvs);
        let machine = KvStateMachine::open(data[1].path(), IDENTITY, &KV).unwrap();
        let (log, reader) = (MemLogStore::default(), read_store.reader());
        let (issuer, api, node) = leader((machine, &data[1]), log, reader, configure).await;
        Self { issuer, api, _node: StoppedOnDrop(node), _read_store: Some(read_store), _data: data }
    }

    /// Ends the client port and the node, and opens the store of the node again.
    pub(crate) async fn reopen_store(self) {
        let Self { api, _node: node, _data: data, .. } = self;
        within(api.shutdown(WAIT_MAX)).await;
        drop(node);
        drop(KvStateMachine::open(data[0].path(), IDENTITY, &KV).unwrap());
    }

    pub(crate) fn client(&self) -> Client {
        self.client_with(|_| {})
    }

    pub(crate) fn client_with(&self, configure: impl FnOnce(&mut ClientConfig)) -> Client {
        let endpoints = vec![self.api.address().to_string()];
        let mut config = ClientConfig::new(endpoints, self.issuer.client());
        config.timeout = Duration::from_secs(20);
        configure(&mut config);
        Client::new(config).unwrap()
    }

    /// A raw client after the hello exchange.
    pub(crate) async fn raw_client(&self) -> RawClient {
        RawClient::open(self.api.address(), &self.issuer.client()).await.0
    }
}

fn cold_store(dir: &TempDir, kvs: impl IntoIterator<Item = (String, Bytes)>) -> KvStateMachine {
    let mut store = KvStateMachine::open(dir.path(), IDENTITY, &KV).unwrap();
    for ((key, value), index) in kvs.into_iter().zip(1..) {
        let put = Op::Put(Put { key: key.into(), value, prev_kv: false });
        let id = LogId::new(Term(1), LogIndex(index));
        store.apply(id, &Command::without_session(put).encode()).unwrap();
        store.flush(id).unwrap();
    }
    drop(store);
    KvStateMachine::open(dir.path(), IDENTITY, &KV).unwrap()
}

/// Starts the node, and waits until it leads. Its clients read with `reader`.
async fn leader(
    (machine, directory): (KvStateMachine, &TempDir),
    log: impl LogStore + 'static,
    reader: KvReader,
    configure: impl FnOnce(&mut ClientApiConfig) + Send + 'static,
) -> (Issuer, ClientApi, NodeHandle) {
    let issuer = Issuer::new();
    let mut config = config(1, 1, directory.path());
    // A leader whose disk stalls for long steps down; in these tests it must not.
    config.raft.election_timeout_min = Duration::from_secs(600);
    let builder = Node::builder()
        .bootstrap(Membership::of_voters([NodeId(1)]))
        .state_machine(machine)
        .store(log);
    let mut environment = environment((&issuer, &Hub::new()), 1, configure);
    environment.data = Some(Data { identity: IDENTITY, builder, reader });
    environment.space = Some(Arc::new(SpaceMonitor::new(0, || Ok(u64::MAX))));
    let Server { node, clients, .. } = start(config, environment).await.unwrap();
    let mut leadership = node.subscribe();
    node.campaign().await;
    within(leadership.wait_for(|now| now.role == RoleKind::Leader)).await.unwrap();
    (issuer, clients, node)
}
