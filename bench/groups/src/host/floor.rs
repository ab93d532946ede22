//! Serves the requests of the benchmark with [`BareCores`].

use std::sync::Arc;

use anyhow::{Context, anyhow, bail};
use raft_core::ports::Transport;
use raft_core::{GroupId, Identity, LogIndex, Membership, NodeId};
use raft_server_node::QuicOptions;
use raft_server_node::hosted::QuicParts;
use raft_server_protocol::certificates::node_files;
use raft_storage::FileLogStore;
use raft_storage::shared_log::{SharedLog, SharedLogOptions};
use serde_json::to_string as json;
use tokio::sync::oneshot;

use super::bare_cores::{Arrival, Arrivals, BareCores};
use super::clients::Clients;
use crate::control::{Request, Status};
use crate::options::HostOptions;

pub(super) struct Floor {
    identity: Identity,
    members: Membership,
    inbox: Arc<Arrivals>,
    transport: Arc<dyn Transport>,
    /// Until the groups are created.
    log: Option<SharedLog>,
    clients: Option<Clients>,
}

impl Floor {
    pub(super) fn start(options: &HostOptions) -> anyhow::Result<Self> {
        let (node, mut peers) = (NodeId(options.node), options.peers());
        let tls = node_files(&options.certificates, node);
        let mut quic =
            QuicParts::load(&options.data, &tls, options.listen()?, QuicOptions::default())
                .map_err(|error| anyhow!(error))?;
        quic.config.queue_messages_max = 1 << 17;
        let (store, identity) =
            FileLogStore::open_host(options.data.join("log"), quic.config.cluster, node, quic.log)?;
        let log = SharedLog::open(Box::new(store), SharedLogOptions::default())?;
        let inbox = Arc::<Arrivals>::default();
        let transport = quic.start(Arc::clone(&inbox) as _).map_err(|error| anyhow!(error))?;
        let members = Membership::of_voters(peers.iter().map(|peer| peer.node));
        peers.retain(|peer| peer.node != node);
        transport.set_peers(&peers, Some(LogIndex::ZERO));
        Ok(Self { identity, members, inbox, transport, log: Some(log), clients: None })
    }

    pub(super) async fn respond(&mut self, request: Request) -> anyhow::Result<String> {
        let own = Some(self.identity.node);
        match request {
            Request::Create { groups } => {
                let mut log = self.log.take().context("the groups exist")?;
                let (host, transport) =
                    ((self.identity, &self.members), Arc::clone(&self.transport));
                let cores = BareCores::create(groups, host, &mut log, transport)?;
                tokio::spawn(cores.run(log, Arc::clone(&self.inbox)));
            }
            Request::Status => {
                let leaders = self.leaders().await?;
                let with_leader = leaders.iter().flatten().count() as u64;
                let leading = leaders.iter().filter(|&&leader| leader == own).count() as u64;
                return Ok(json(&Status { with_leader, leading, ..Status::default() })?);
            }
            Request::StartClients { clients } => {
                let leaders = (0..).map(GroupId).zip(self.leaders().await?);
                let led =
                    leaders.filter(|it| it.1 == own).map(|it| (it.0, Arc::clone(&self.inbox)));
                self.clients = Some(Clients::start(led.collect(), clients, |led, at, command| {
                    let ((group, inbox), (caller, outcome)) = (&led[at], oneshot::channel());
                    inbox.add([Arrival::Command(*group, command, caller)]);
                    async { outcome.await.context("the write was refused") }
                })?);
            }
            Request::Measure => self.clients.as_mut().context("no clients")?.measure(0),
            Request::StopClients => {
                return Ok(json(&self.clients.take().context("no clients")?.stop(None))?);
            }
            Request::Recover { .. }
            | Request::Transfer { .. }
            | Request::StartWriters { .. }
            | Request::AwaitLeaders { .. }
            | Request::AwaitWriters => bail!("bare cores only write"),
        }
        Ok(json(&())?)
    }

    async fn leaders(&self) -> anyhow::Result<Vec<Option<NodeId>>> {
        let (caller, leaders) = oneshot::channel();
        self.inbox.add([Arrival::Leaders(caller)]);
        leaders.await.context("the cores have stopped")
    }
}
