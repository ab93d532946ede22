//! Starts a node with the key-value store and its two ports.

use std::sync::Arc;
use std::time::Duration;

use raft_core::FollowerProposals;
use raft_server_node::NodeHandle;
use raft_server_operations::certificates::key_sizes;
use raft_server_operations::config::Config;
use raft_server_operations::process::exit::{Exit, Failure};
use raft_server_operations::server::{
    self, Directory, Prepared, Running, Surroundings, client_api_failure,
};
use raft_server_port::PortConfig;
use raft_server_service::etcd_port::EtcdApi;
use raft_server_service::native_port::{ClientApi, ClientApiConfig};
use raft_server_store::access::Access;
use raft_server_store::{COMMAND_RULES, KvReader, Version6};

use super::environment::{Data, Environment};
use super::etcd_port::{self, EtcdFiles};
use super::storage::KvStorage;
use crate::metrics::ObservedStore;
use crate::telemetry::RequestReports;

/// The name by which log filters select this file.
const TARGET: &str = "raft_server::server::start";

/// A running node with its ports. Dropping it closes the ports at once, and leaves the node running while a handle
/// of it exists.
#[derive(Debug)]
pub struct Server {
    /// The node.
    pub node: NodeHandle,
    /// Its native port.
    pub clients: ClientApi,
    etcd: Option<EtcdApi>,
    running: Running,
    grace: Duration,
}

impl Server {
    /// As [`Running::shut_down`].
    pub async fn shut_down(self) -> Result<(), Failure> {
        self.into_running().shut_down().await
    }

    /// The node as every program runs it.
    #[must_use]
    pub fn into_running(self) -> Running {
        let Self { clients, etcd, running, grace, .. } = self;
        running.closing_with(async move {
            if let Some(etcd) = etcd {
                etcd.shutdown(grace / 4).await;
            }
            clients.shutdown(grace / 2).await;
        })
    }
}

/// Starts a node on the current Tokio runtime. It serves the HTTP port, opens the data, connects to the peers and
/// opens the ports for clients, in this order: a node whose data cannot be used never connects to the others.
///
/// # Errors
/// When a certificate, the data or a port cannot be used.
pub async fn start(config: Config, environment: Environment) -> Result<Server, Failure> {
    if config.is_witness() {
        return Err(Failure::new(Exit::Config, "a witness has no store: call `start_witness`"));
    }
    let Environment { log_level, tls, data, space, network, transport, seed, adjust_port } =
        environment;
    key_sizes::warning(&config).inspect(|warning| tracing::warn!(target: TARGET, "{warning}"));
    let mut around =
        Surroundings { log_level, tls, space, network, transport, seed, ..<_>::default() };
    let EtcdFiles { certificate, tokens } = EtcdFiles::load(&config, &mut around.tasks)?;
    around.port_certificate.clone_from(&certificate);
    let started =
        server::start(&config, around, open(&config, data), |port, node, reader, pages| {
            let mut api = client_api(&config, port);
            api.services.signed_tokens = tokens;
            let reports = RequestReports::of(&config.requests, &mut api.services);
            adjust_port.into_iter().for_each(|adjust| adjust(&mut api));
            let clients = ClientApi::start(api.clone(), node.clone(), reader);
            let clients = clients.map_err(|error| client_api_failure(&error))?;
            let (services, address, monitor) =
                (clients.services(), clients.open_address(), clients.monitor());
            let etcd =
                etcd_port::open(&config, (api, services.clone()), certificate, Arc::clone(pages))?;
            reports.serve(services.clone(), node.clone(), node.identity());
            Ok(((clients, etcd), address, monitor, Arc::new(ObservedStore(services.monitor()))))
        });
    // The future is large, and every caller's would contain it.
    let (running, (clients, etcd)) = Box::pin(started).await?;
    Ok(Server { node: running.node.clone(), clients, etcd, running, grace: config.shutdown_grace })
}

async fn open(config: &Config, data: Option<Data>) -> Result<(Prepared, KvReader), Failure> {
    let (mut node, reader) = if let Some(Data { identity, builder, reader }) = data {
        (Prepared { identity, builder, directory: None }, reader)
    } else {
        let (node, store) = Directory::open(config, KvStorage(config.memory)).await?;
        let reader = store.reader();
        (Prepared { builder: node.builder.state_machine(store), ..node }, reader)
    };
    node.builder = node.builder.supports(COMMAND_RULES, Version6::VERSION.into());
    Ok((node, reader))
}

fn client_api(config: &Config, port: PortConfig) -> ClientApiConfig {
    let mut api = ClientApiConfig::from(port);
    api.services = config.services.clone();
    if !config.roles.is_empty() {
        api.access = Access::of_roles(config.roles.clone());
    }
    api.retries_commands = config.raft.follower_proposals == FollowerProposals::Forward;
    let command_bytes_max = usize::try_from(config.raft.limits.command_bytes_max);
    api.limits.command_bytes_max =
        api.limits.command_bytes_max.min(command_bytes_max.unwrap_or(usize::MAX));
    api.disk_reads_max = config.clients.disk_reads_max.unwrap_or(api.disk_reads_max);
    api
}
