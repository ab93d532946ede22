//! The configuration of the port.

use std::fmt;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use raft_transport_quic::tls::{ClientCertificates, TlsIdentity};

use crate::native_port::ClientApiConfig;

/// How connections are secured.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Security {
    /// TLS with the certificate of the node. Those of clients are the same as on the client port.
    Tls(ClientCertificates),
    /// Plain text. Passwords and tokens are accepted from loopback addresses only.
    Plain,
}

/// Makes the text of `/metrics`; `None` if there is none.
#[derive(Clone)]
pub struct MetricsPage {
    /// Its media type.
    pub content_type: &'static str,
    /// Called for each request.
    pub text: Arc<dyn Fn() -> BoxFuture<'static, Option<String>> + Send + Sync>,
}

/// How a node serves clients of etcd.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct EtcdApiConfig {
    /// Default: TLS, and every client has a certificate.
    pub security: Security,
    /// Threads of a runtime for the port, so that its clients do not delay Raft. Zero, the default, uses that of
    /// the caller.
    pub threads: usize,
    /// Default: none.
    pub metrics: Option<MetricsPage>,
    pub(super) clients: ClientApiConfig,
}

impl EtcdApiConfig {
    /// A port with the certificate, the roles and the limits of the client port. The ports share the budgets of an identity.
    #[must_use]
    pub const fn new(clients: ClientApiConfig) -> Self {
        Self {
            security: Security::Tls(ClientCertificates::Required),
            threads: 0,
            metrics: None,
            clients,
        }
    }

    pub(super) const fn tls(&self) -> &TlsIdentity {
        &self.clients.tls
    }
}

impl fmt::Debug for MetricsPage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MetricsPage").finish_non_exhaustive()
    }
}
