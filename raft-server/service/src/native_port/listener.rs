//! Opens and closes the client port.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Weak};
use std::time::Duration;

use raft_core::NodeId;
use raft_server_node::{MembershipInForce, NodeHandle};
use raft_server_port::{ClientApiError, ClientApiMonitor, MemberAddresses, Port};
use raft_server_store::KvReader;
use tokio::sync::watch;

use super::config::ClientApiConfig;
use super::connection::KeyValues;
use super::service::Service;
use crate::service::{ServiceTasks, Services, ServicesConfig};

/// The open client port of a running node. Dropping it closes the port and every connection at
/// once; [`ClientApi::shutdown`] responds to the requests in flight first.
#[derive(Debug)]
pub struct ClientApi {
    port: Port,
    service: Arc<Service>,
    service_tasks: ServiceTasks,
}

impl ClientApi {
    /// Opens the port and serves clients. `reader` reads the store of the same node.
    ///
    /// # Errors
    /// When the port cannot be opened or the certificates cannot be used.
    ///
    /// # Panics
    /// Outside of a Tokio runtime.
    pub fn start(
        config: ClientApiConfig,
        node: NodeHandle,
        reader: KvReader,
    ) -> Result<Self, ClientApiError> {
        let (membership, own) = (node.membership(), config.node);
        let (port, (service, service_tasks)) = Port::start(&config.clone().into_port(), || {
            let (services, service_tasks) = Services::start(services_config(&config), node, reader);
            services.parts.node.add_insight(Arc::new(services.monitor()));
            let service = Arc::new(Service::new(&config, services.parts));
            let application = Arc::new(KeyValues(Arc::clone(&service)));
            (Arc::clone(&service.admin), application, (service, service_tasks))
        })?;
        tokio::spawn(follow_rank(membership, own, Arc::downgrade(&service)));
        Ok(Self { port, service, service_tasks })
    }

    /// The address at which it listens.
    #[must_use]
    pub const fn address(&self) -> SocketAddr {
        self.port.address()
    }

    /// The same, unless [`ClientApiConfig::is_open`] keeps the port closed.
    #[must_use]
    pub fn open_address(&self) -> Option<SocketAddr> {
        self.port.open_address()
    }

    /// The services of this node, for further ports. They end with this port.
    #[must_use]
    pub fn services(&self) -> Services {
        Services { parts: Arc::clone(self.service.services()) }
    }

    /// A monitor of the port's counters.
    #[must_use]
    pub fn monitor(&self) -> ClientApiMonitor {
        let disk_reads = Arc::clone(self.service.disk_reads().count());
        ClientApiMonitor::new(
            Arc::clone(self.service.services().replica.message_budgets().usage()),
            disk_reads,
        )
    }

    /// Replaces the addresses of members to which the membership in force gives none.
    pub fn set_members(&self, members: BTreeMap<NodeId, MemberAddresses>) {
        self.service.admin.members.set_listed(members);
    }

    /// Stops reading requests, responds to those in flight, and closes the port, after `grace` at
    /// the latest.
    pub async fn shutdown(mut self, grace: Duration) {
        self.port.shutdown(grace).await;
        self.service_tasks.stop().await;
    }
}

/// The port closes before its services end.
impl Drop for ClientApi {
    fn drop(&mut self) {
        self.port.close();
    }
}

fn services_config(config: &ClientApiConfig) -> ServicesConfig {
    ServicesConfig {
        cluster: config.cluster,
        node: config.node,
        network: config.network.clone(),
        space: config.space.clone(),
        console: config.console.clone(),
        disk_reads_max: config.disk_reads_max,
        message_budgets: config.clone().into_port().budgets(),
        options: config.services.clone(),
    }
}

/// Passes the place of this node among the voters to its store. Their ids may be any numbers.
async fn follow_rank(
    mut known: watch::Receiver<MembershipInForce>,
    own: NodeId,
    service: Weak<Service>,
) {
    known.mark_changed();
    while known.changed().await.is_ok()
        && let Some(service) = service.upgrade()
    {
        let rank = known.borrow().membership.voters.range(..own).count();
        service.reader().set_rank(rank as u64);
    }
}
