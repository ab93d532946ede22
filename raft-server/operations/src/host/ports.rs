//! Opens the ports of a host.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

use axum::Router;
use raft_core::{GroupId, Identity, NodeId};
use raft_server_groups::GroupHost;
use raft_server_node::{BoxError, renew_certificates};
use raft_server_port::{Port, PortConfig};
use raft_server_protocol::roles::Role;
use raft_transport_quic::TcpFallback;
use raft_transport_quic::tls::{LoadOptions, PeerIdentity, TlsFiles, TlsLoader};
use tokio::task::JoinSet;

use super::pages;
use super::roles::HostRoles;
use super::watched::WatchedHost;
use crate::http::{HostGuard, HttpPort, only_probes};

/// The name by which log filters select this file.
const TARGET: &str = "raft_server::groups::ports";

/// Describes the ports for the operators of a [`GroupHost`]: a client port with mutual TLS for commands, and an HTTP port for
/// probes, metrics and the dashboard.
#[derive(Clone, Debug)]
#[must_use = "`open` opens the ports"]
pub struct HostPorts {
    tls: TlsFiles,
    listen: SocketAddr,
    http: Option<SocketAddr>,
    hosts: BTreeMap<NodeId, String>,
    roles: Vec<Role>,
    revocation_lists: Option<PathBuf>,
}

/// The open ports of a host. They hold a handle of the host, so stop it with [`GroupHost::shutdown`].
#[derive(Debug)]
#[must_use = "dropping it closes the ports"]
pub struct OpenHostPorts {
    node: NodeId,
    port: Port,
    http: Option<SocketAddr>,
    watched: Arc<WatchedHost>,
    tasks: JoinSet<()>,
}

impl HostPorts {
    /// A client port at `listen`, with the certificate of the host. The certificate is loaded again when its files change.
    pub fn new(tls: &TlsFiles, listen: SocketAddr) -> Self {
        let (http, hosts, roles, revocation_lists) = Default::default();
        Self { tls: tls.clone(), listen, http, hosts, roles, revocation_lists }
    }

    /// Adds the HTTP port. It only reads and authenticates nobody, so prefer a loopback address.
    pub const fn http(mut self, listen: SocketAddr) -> Self {
        self.http = Some(listen);
        self
    }

    /// The first value of [`OpenHostPorts::set_hosts`].
    pub fn hosts(mut self, addresses: impl IntoIterator<Item = (NodeId, String)>) -> Self {
        self.hosts = addresses.into_iter().collect();
        self
    }

    /// Changes and backups need the right `administer`. Without roles, only the client `admin` and the hosts have it.
    pub fn roles(mut self, roles: Vec<Role>) -> Self {
        self.roles = roles;
        self
    }

    /// A file of certificate revocation lists, for a host with a transport of your own. It is loaded again when it changes. A
    /// host of [`GroupHost::over_quic_with`] obeys this file and the file in its options, each at both ports.
    pub fn revocation_lists(mut self, file: impl Into<PathBuf>) -> Self {
        self.revocation_lists = Some(file.into());
        self
    }

    /// Opens the ports. Call it before [`GroupHost::recover`], so that probes get a response during a long recovery.
    ///
    /// # Errors
    /// When the certificate cannot be used or is not that of this host, or a port cannot be bound.
    pub async fn open(self, host: &GroupHost) -> Result<OpenHostPorts, BoxError> {
        let Identity { cluster, node, .. } = host.identity_of(GroupId(0));
        let mut loading = LoadOptions::default();
        loading.revocation_lists = self.revocation_lists;
        loading.shared_lists = host.shared_lists();
        let loader = TlsLoader::load_with(self.tls.clone(), loading)?;
        let (tls, own) = (loader.identity().clone(), PeerIdentity::Node { cluster, node });
        let (file, holder) = (self.tls.certificate.display(), tls.identity());
        if (holder.cluster(), holder.node()) != (cluster, Some(node)) {
            return Err(format!("{file} is the certificate of {holder}, not of {own}").into());
        }
        let roles = Arc::new(HostRoles::new(host.clone(), &self.roles));
        let watched = Arc::new(WatchedHost::new(host.clone(), tls.clone(), Arc::clone(&roles)));
        let mut config = PortConfig::new(self.listen, cluster, node, tls.clone());
        config.network = config.network.with_tcp_fallback(TcpFallback::On);
        let port = Port::of_host(&config, Arc::clone(&watched) as _, self.roles)?;
        let mut open = OpenHostPorts { node, port, http: None, watched, tasks: JoinSet::new() };
        let names = Vec::from_iter(self.hosts.get(&node).cloned());
        open.set_hosts(self.hosts);
        if let Some(address) = self.http {
            let http = HttpPort::bind(address).await?;
            let guard = address.ip().is_loopback().then(|| HostGuard::of_addresses(names, tls));
            if guard.is_none() {
                tracing::warn!(target: TARGET, %address, "everyone who reaches the HTTP port can read the status");
            }
            open.http = Some(http.address());
            let (pages, probes) = (open.routes(), only_probes(pages::probes(&open.watched)));
            open.tasks.spawn(http.serve_routes(pages, probes, guard));
        }
        open.tasks.spawn(renew_certificates(loader));
        open.tasks.spawn(roles.state());
        open.tasks.spawn(Arc::clone(&open.watched).record_history());
        Ok(open)
    }
}

impl OpenHostPorts {
    /// The bound address of the client port.
    #[must_use]
    pub const fn address(&self) -> SocketAddr {
        self.port.address()
    }

    /// The bound address of the HTTP port, if there is one.
    #[must_use]
    pub const fn http_address(&self) -> Option<SocketAddr> {
        self.http
    }

    /// Replaces the addresses of all hosts' client ports, through which commands and the dashboard find them. If this host is
    /// not among them, it is added with its bound address.
    pub fn set_hosts(&self, addresses: impl IntoIterator<Item = (NodeId, String)>) {
        let own = [(self.node, self.address().to_string())];
        self.watched.addresses.send_replace(own.into_iter().chain(addresses).collect());
    }

    /// The pages of the HTTP port, for an axum server of your own. They authenticate nobody. Needs a Tokio runtime.
    pub fn routes(&self) -> Router {
        pages::router(&self.watched)
    }
}
