//! Opens the port for clients of etcd.

use std::sync::{Arc, OnceLock};
use std::time::SystemTime;

use raft_server_operations::certificates::{PortCertificate, TrustFiles, identity, renewal};
use raft_server_operations::config::{Config, EtcdAddress, EtcdListener, EtcdPort};
use raft_server_operations::http::{METRICS_CONTENT_TYPE, Watched, metrics_page};
use raft_server_operations::process::exit::{Exit, Failure};
use raft_server_operations::server;
use raft_server_operations::terminal::printable::one_line;
use raft_server_service::etcd_port::{EtcdApi, EtcdApiConfig, MetricsPage, Socket};
use raft_server_service::native_port::ClientApiConfig;
use raft_server_service::service::{Services, SignedTokens};
use raft_transport_quic::tls::{TcpFiles, TlsError};
use tokio::task::JoinSet;

use super::port_certificate::{self, PortLoader};

/// The name by which log filters select this file.
const TARGET: &str = "raft_server::server::etcd_port";

/// What the port reads from files of its own.
pub(super) struct EtcdFiles {
    pub(super) certificate: Option<PortCertificate>,
    pub(super) tokens: Option<Arc<SignedTokens>>,
}

impl EtcdFiles {
    /// Loads them, and the certificate again whenever its files change.
    pub(super) fn load(config: &Config, tasks: &mut JoinSet<()>) -> Result<Self, Failure> {
        let tokens = load_tokens(config)?.map(Arc::new);
        let Some(files) = own_files(config) else { return Ok(Self { certificate: None, tokens }) };
        let (loader, certificate) = PortLoader::start(files).map_err(|it| unusable(&it))?;
        if let Some(warning) = files.key_warning() {
            tracing::warn!(target: TARGET, "{warning}");
        }
        let (ca, lists) = (files.ca.clone().unwrap_or_default(), files.revocation_lists.clone());
        tasks.spawn(renewal::renew(loader, TrustFiles { ca, client_ca: None, lists }));
        Ok(Self { certificate: Some(certificate), tokens })
    }
}

/// Reads the certificate of the port for clients of etcd and the keys of tokens, and returns warnings about them.
///
/// # Errors
/// When a start would refuse these files, or the certificate is not valid now.
pub fn check(config: &Config) -> Result<Vec<String>, Failure> {
    load_tokens(config)?;
    check_certificate(config)
}

/// As [`check`], without the keys of tokens.
///
/// # Errors
/// As [`check`].
pub fn check_certificate(config: &Config) -> Result<Vec<String>, Failure> {
    let Some(files) = own_files(config) else { return Ok(Vec::new()) };
    let certificate = port_certificate::load(files).map_err(|it| unusable(&it))?.certificate();
    let expiry = certificate.expiry_warning(SystemTime::now());
    let found = [files.key_warning(), expiry].into_iter().flatten();
    Ok(found.chain(certificate.revocation_warnings()).collect())
}

/// Answers probes until the future is dropped, for a program that prepares the data directory before it starts the node.
pub async fn answer_probes(config: &Config) {
    // The start reports files that cannot be used.
    let certificate = match own_files(config) {
        Some(files) => port_certificate::load(files).ok().map(|it| it.certificate()),
        None => identity::read(config).ok().flatten().map(|it| it.identity().clone().into()),
    };
    server::answer_probes(config, certificate).await;
}

/// Serves the port, if the configuration has one.
pub(super) fn open(
    config: &Config,
    (clients, services): (ClientApiConfig, Services),
    certificate: Option<PortCertificate>,
    watched: Arc<OnceLock<Watched>>,
) -> Result<Option<EtcdApi>, Failure> {
    let Some(port) = &config.etcd else { return Ok(None) };
    let mut api = EtcdApiConfig::new(clients);
    (api.security, api.threads) = (port.security.into(), config.runtime_threads);
    api.awaited_certificate = certificate.map(|it| it.loaded);
    api.ciphers = Some(port.ciphers.clone());
    api.client_names = port.client_identity.into();
    api.accepts_plain_passwords = port.accepts_plain_passwords;
    api.streams_max = port.streams_max;
    api.metrics = Some(MetricsPage {
        content_type: METRICS_CONTENT_TYPE,
        text: Arc::new(move || {
            let watched = Arc::clone(&watched);
            Box::pin(async move { metrics_page(watched.get()?).await.ok() })
        }),
    });
    let listeners = port.listeners.iter().filter(|it| it.has_tls || !port.has_both_at(it));
    let sockets = listeners.map(|it| bind(port, it)).collect::<Result<_, _>>()?;
    let started = EtcdApi::start_at(sockets, api, services);
    started
        .map(Some)
        .map_err(|it| Failure::new(Exit::Port, format!("cannot serve clients of etcd: {it}")))
}

fn bind(port: &EtcdPort, listener: &EtcdListener) -> Result<Socket, Failure> {
    let (place, socket) = match &listener.address {
        EtcdAddress::Tcp(address) => {
            let socket = port.bind(*address);
            (format!("TCP {address}"), socket.and_then(|it| Socket::tcp(it, listener.has_tls)))
        }
        EtcdAddress::Unix(path) => {
            (format!("the socket {}", path.display()), Socket::unix(path, listener.has_tls))
        }
    };
    let socket =
        if port.has_both_at(listener) { socket.map(Socket::with_and_without_tls) } else { socket };
    socket.map_err(|error| {
        let hint = "stop the process that uses it, such as etcd, or choose another listen_etcd or etcd_listen_urls";
        Failure::new(Exit::Port, format!("cannot listen on {place} for clients of etcd: {error}; {hint}"))
    })
}

fn own_files(config: &Config) -> Option<&TcpFiles> {
    config.etcd.as_ref()?.files.as_ref()
}

fn unusable(error: &TlsError) -> Failure {
    Failure::new(Exit::Config, one_line(format_args!("the port for clients of etcd: {error}")))
}

fn load_tokens(config: &Config) -> Result<Option<SignedTokens>, Failure> {
    let loaded = config.token_keys.as_ref().map(SignedTokens::load).transpose();
    loaded.map_err(|error| Failure::new(Exit::Config, format!("auth_token: {error}")))
}
