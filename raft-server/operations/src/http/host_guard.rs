//! Keeps web pages from reading a port on loopback through a name that resolves to it.

use std::sync::Arc;

use axum::Router;
use axum::extract::{Request, State};
use axum::http::{StatusCode, header};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse, Response};
use raft_core::NodeId;
use raft_server_port::probes::Probe;
use raft_server_protocol::host_names::{REMEDY, names_this_node};
use raft_transport_quic::tls::TlsIdentity;

use crate::config::Config;

/// The names of a node, beside those of its machine.
#[derive(Debug)]
pub(crate) struct HostGuard {
    addresses: Vec<String>,
    certificate: TlsIdentity,
}

impl HostGuard {
    pub(crate) fn new(config: &Config, certificate: TlsIdentity) -> Self {
        let own = config.members.iter().filter(|member| NodeId(member.id) == config.node);
        let mut addresses = config.services.client_urls.clone();
        addresses.extend(own.flat_map(|member| [member.peer.clone(), member.client.clone()]));
        Self { addresses, certificate }
    }

    pub(crate) const fn of_addresses(addresses: Vec<String>, certificate: TlsIdentity) -> Self {
        Self { addresses, certificate }
    }

    /// The same pages, which refuse requests for other hosts.
    pub(super) fn protect(self, pages: Router) -> Router {
        pages.layer(middleware::from_fn_with_state(Arc::new(self), refuse_other_hosts))
    }

    fn permits(&self, path: &str, host: &str) -> bool {
        // Probes send any host, and their pages say only whether the node works.
        Probe::exists(path) || names_this_node(host, &self.addresses, &self.certificate)
    }
}

async fn refuse_other_hosts(
    State(guard): State<Arc<HostGuard>>,
    request: Request,
    next: Next,
) -> Response {
    let host = request.headers().get(header::HOST).and_then(|host| host.to_str().ok());
    if host.is_none_or(|host| guard.permits(request.uri().path(), host)) {
        next.run(request).await
    } else {
        let text =
            format!("requests for other hosts are refused on a loopback address: {REMEDY}\n");
        (StatusCode::FORBIDDEN, text).into_response()
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use raft_core::ClusterId;
    use raft_transport_quic::tls::PeerIdentity;
    use raft_transport_quic::tls::issuer::Template;

    use super::*;
    use crate::config::with_defaults;

    /// Of node 1, whose certificate names `certified.example`.
    fn guard() -> HostGuard {
        let (cluster, node) = (ClusterId(7), NodeId(1));
        let member = "1=127.0.0.1:1/127.0.0.1:2".parse().unwrap();
        let mut config = with_defaults(cluster, node, vec![member], Path::new("")).unwrap();
        config.members[0].client = "member.example:2".to_owned();
        config.members.push("2=second.example:1/second.example:2".parse().unwrap());
        config.services.client_urls.push("https://etcd.example:2379".to_owned());

        let template = Template::holder("node", &PeerIdentity::Node { cluster, node });
        let issued = template.host_name("certified.example").self_signed().unwrap();
        HostGuard::new(&config, issued.load(&issued).unwrap())
    }

    #[test]
    fn names_of_the_node_and_of_its_machine_are_permitted() {
        let guard = guard();
        let machine = rustix::system::uname().nodename().to_string_lossy().into_owned();
        let local = ["localhost", "LOCALHOST:8080", "127.0.0.1:80", "10.0.0.1", "[::1]:80"];
        let own = [machine.as_str(), "member.example:80", "etcd.example", "certified.example:80"];
        for host in local.into_iter().chain(own) {
            assert!(guard.permits("/metrics", host), "{host}");
        }
    }

    #[test]
    fn other_names_are_permitted_only_for_probes() {
        let guard = guard();
        for host in ["other.example:80", "localhost.other.example", "second.example", ""] {
            assert!(!guard.permits("/metrics", host), "{host}");
            assert!(guard.permits("/livez", host), "{host}");
            assert!(guard.permits("/readyz", host), "{host}");
        }
    }
}
