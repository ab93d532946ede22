//! Opens the port for clients of etcd.

use std::net::TcpListener;
use std::sync::{Arc, OnceLock};

use raft_server_service::etcd_port::{EtcdApi, EtcdApiConfig, MetricsPage};
use raft_server_service::native_port::ClientApiConfig;
use raft_server_service::service::Services;

use crate::config::{Config, EtcdPort};
use crate::http::{METRICS_CONTENT_TYPE, Watched, metrics_page};
use crate::process::exit::{Exit, Failure};

/// Serves the port, if the configuration has one.
pub(super) fn open(
    config: &Config,
    (clients, services): (ClientApiConfig, Services),
    watched: Arc<OnceLock<Watched>>,
) -> Result<Option<EtcdApi>, Failure> {
    let Some(EtcdPort { listen, security }) = config.etcd else { return Ok(None) };
    let mut api = EtcdApiConfig::new(clients);
    (api.security, api.threads) = (security.into(), config.runtime_threads);
    api.metrics = Some(MetricsPage {
        content_type: METRICS_CONTENT_TYPE,
        text: Arc::new(move || {
            let watched = Arc::clone(&watched);
            Box::pin(async move { metrics_page(watched.get()?).await.ok() })
        }),
    });
    let started =
        TcpListener::bind(listen).and_then(|socket| EtcdApi::start(socket, api, services));
    started.map(Some).map_err(|error| {
        let hint = "stop the process that uses it, such as etcd, or choose another listen_etcd";
        Failure::new(
            Exit::Port,
            format!("cannot listen on TCP {listen} for clients of etcd: {error}; {hint}"),
        )
    })
}
