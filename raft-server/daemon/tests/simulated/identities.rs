//! The callers of etcd's API.

use raft_server_fixtures::tls::CLUSTER;
use raft_server_service::service::Caller;
use raft_server_store::access::Access;
use raft_transport_quic::tls::PeerIdentity;

use super::nodes::client_ip;

/// A caller without a certificate.
pub(super) fn caller() -> Caller {
    Caller::new(Access::default().grants_without_certificate(), client_ip(1), true)
}

/// The name in a certificate is that of a user.
pub(super) fn user(name: &str) -> Caller {
    let client = PeerIdentity::Client { cluster: CLUSTER, name: name.into() };
    Caller::new(Access::default().grants(&client), client_ip(1), true)
}
