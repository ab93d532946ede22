//! A map whose keys may expire, as a service of one node.

use std::time::Duration;

use raft_core::{ClusterId, NodeId};
use raft_server::BoxError;
use raft_server::certificates::{node_files, write_cluster};
use raft_server::service::config::{self, ProgramKind};
use raft_server::service::{
    Client, ClientConfig, Running, Service, Surroundings, TlsIdentity, TypedClient,
};
use raft_server::typed::{Context, InMemory, Timers, Topic, TypedHandle, TypedMachine};
use raft_server_client::loopback_ports::LoopbackPorts;
use serde::{Deserialize, Serialize};

#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Map<const COPIES: bool> {
    values: rpds::RedBlackTreeMapSync<u32, String>,
    expiries: Timers<u32>,
}

#[derive(Serialize, Deserialize)]
pub(crate) enum Command {
    /// Gives these keys values of so many bytes.
    Put(std::ops::Range<u32>, usize),
    Expire(std::ops::Range<u32>, Duration),
}

#[derive(Serialize, Deserialize)]
pub(crate) enum Query {
    Length(u32),
    Timers,
}

pub(crate) struct Site<const COPIES: bool> {
    pub(crate) machine: TypedHandle<Map<COPIES>>,
    pub(crate) running: Running,
    tls: (TlsIdentity, String),
    _kept: (tempfile::TempDir, LoopbackPorts),
}

impl<const COPIES: bool> TypedMachine for Map<COPIES> {
    const HAS_CONTEXT: bool = true;

    type Command = Command;
    type Output = ();
    type Query = Query;
    type Answer = usize;

    fn execute_in(&mut self, context: &mut Context, command: Command) {
        match command {
            Command::Put(keys, bytes) => keys.for_each(|key| {
                context.notify(Topic::of(&key));
                self.values.insert_mut(key, "x".repeat(bytes));
            }),
            Command::Expire(keys, time) => {
                keys.for_each(|key| self.expiries.set(key, context.after(time)));
            }
        }
    }

    fn next_timer(&self) -> Option<Duration> {
        self.expiries.next()
    }

    fn on_timers(&mut self, context: &mut Context) {
        for key in self.expiries.take_due(context) {
            context.notify(Topic::of(&key));
            self.values.remove_mut(&key);
        }
    }

    fn topic(query: &Query) -> Option<Topic> {
        let Query::Length(key) = query else { return None };
        Some(Topic::of(key))
    }

    fn answer(&self, query: Query) -> usize {
        match query {
            Query::Length(key) => self.values.get(&key).map_or(0, String::len),
            Query::Timers => self.expiries.len(),
        }
    }

    fn quick_copy(&self) -> Option<Self> {
        COPIES.then(|| self.clone())
    }
}

impl<const COPIES: bool> Site<COPIES> {
    pub(crate) async fn start() -> Result<Self, BoxError> {
        let (directory, ports) = (tempfile::tempdir()?, LoopbackPorts::reserve(2, 0)?);
        let (cluster, path) = (ClusterId(1), directory.path().join("node.toml"));
        write_cluster(directory.path(), cluster, [NodeId(1)])?;
        let [peer, client] = Vec::from_iter(ports.udp())[..] else { return Err("no ports".into()) };
        let text = format!(
            "cluster_id = '{cluster}'\nnode_id = 1\ndata_dir = 'data'\nbootstrap = true\n\
             tls_ca = 'ca.pem'\ntls_certificate = 'node-1.pem'\ntls_key = 'node-1.key'\n\
             members = [{{ id = 1, peer = '{peer}', client = '{client}' }}]"
        );
        std::fs::write(&path, text)?;
        let (config, _) = config::load_for(ProgramKind::Typed, Default::default(), Some(&path))?;
        let service = Service::new(|_| Ok(InMemory(Map::<COPIES>::default())));
        let running = service.start(config, Surroundings::default()).await?;
        let tls = TlsIdentity::load(&node_files(directory.path(), NodeId(1)))?;
        let machine = TypedHandle::new(running.node.clone()).time_max(Duration::from_secs(60));
        let tls = (tls, client.to_string());
        Ok(Self { machine, running, tls, _kept: (directory, ports) })
    }

    /// A client with a connection of its own.
    pub(crate) fn client(&self) -> Result<TypedClient<Map<COPIES>>, BoxError> {
        let mut config = ClientConfig::new(vec![self.tls.1.clone()], self.tls.0.clone());
        config.timeout = Duration::from_secs(60);
        Ok(TypedClient::new(Client::new(config)?))
    }
}
