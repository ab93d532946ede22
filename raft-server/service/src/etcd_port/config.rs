//! The configuration of the port.

use std::fmt;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use raft_server_port::options::STREAMS_MAX_DEFAULT;
pub use raft_server_port::options::{ClientNames, Security};
use raft_transport_quic::tls::{Ciphers, ClientCertificates, TcpCertificate};
use tokio::sync::watch;

use crate::native_port::ClientApiConfig;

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
    /// The certificate of the port, and the authorities of its clients. Default: those of the client port.
    pub certificate: Option<TcpCertificate>,
    /// In place of `certificate`, one that the host may provide after the start, and only once. Until then the port closes
    /// connections with TLS. Default: none.
    pub awaited_certificate: Option<watch::Receiver<Option<TcpCertificate>>>,
    /// Default: all that are supported.
    pub ciphers: Option<Ciphers>,
    /// Default: the URI.
    pub client_names: ClientNames,
    /// Whether other machines may send passwords and tokens in plain text. Default: no.
    pub accepts_plain_passwords: bool,
    /// Threads of a runtime for the port, so that its clients do not delay Raft. Zero, the default, uses that of
    /// the caller.
    pub threads: usize,
    /// Concurrent streams of one HTTP/2 connection. Its client holds further calls back.
    pub streams_max: u32,
    /// Default: none.
    pub metrics: Option<MetricsPage>,
    pub(super) clients: ClientApiConfig,
}

impl EtcdApiConfig {
    /// The default of `streams_max`. Kubernetes has a watch for each kind of object.
    pub const STREAMS_MAX_DEFAULT: u32 = STREAMS_MAX_DEFAULT;

    /// A port with the certificate, the roles and the limits of the client port. The ports share the budgets of an identity.
    #[must_use]
    pub const fn new(clients: ClientApiConfig) -> Self {
        Self {
            security: Security::Tls(ClientCertificates::Required),
            certificate: None,
            awaited_certificate: None,
            ciphers: None,
            client_names: ClientNames::Uri,
            accepts_plain_passwords: false,
            threads: 0,
            streams_max: Self::STREAMS_MAX_DEFAULT,
            metrics: None,
            clients,
        }
    }

    /// `None` while it is awaited.
    pub(super) fn tls(&self) -> Option<TcpCertificate> {
        if let Some(awaited) = &self.awaited_certificate {
            return awaited.borrow().clone();
        }
        Some(self.certificate.clone().unwrap_or_else(|| self.clients.tls.clone().into()))
    }

    /// Whether the port has another certificate than the client port.
    pub(super) const fn has_own_certificate(&self) -> bool {
        self.certificate.is_some() || self.awaited_certificate.is_some()
    }
}

impl fmt::Debug for MetricsPage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MetricsPage").finish_non_exhaustive()
    }
}
