//! Opens and closes the port.

use std::io;
use std::net::{SocketAddr, TcpListener};
use std::sync::Arc;
use std::time::Duration;

use raft_transport_quic::LogLimit;
use raft_transport_quic::tls::tcp_server_config;
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::sync::watch;
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::{sleep, timeout};

use super::config::{EtcdApiConfig, Security};
use super::connection::{self, Acceptors};
use super::peer::Port;
use super::routes;
use crate::service::{ByIdentity, ServiceTasks, Services};

/// The name by which log filters select this file.
const TARGET: &str = "raft_server::kv::etcd_api::listener";

/// Calls of one identity that are in progress, streams included.
const CALLS_MAX: usize = 100_000;
/// Connections that the system keeps until they are accepted.
const BACKLOG: i32 = 4096;
/// The pause when the process is out of file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// The open port for clients of etcd. Dropping it closes the port and every connection at once;
/// [`EtcdApi::shutdown`] responds to the calls in progress first.
#[derive(Debug)]
pub struct EtcdApi {
    address: SocketAddr,
    port: Arc<Port>,
    accepting: JoinHandle<()>,
    runtime: Option<Runtime>,
    _tasks: ServiceTasks,
}

impl EtcdApi {
    /// Serves the clients of a bound socket.
    ///
    /// # Errors
    /// When the socket or the certificate cannot be used, or the system refuses a thread.
    ///
    /// # Panics
    /// Outside of a Tokio runtime.
    pub fn start(
        socket: TcpListener,
        config: EtcdApiConfig,
        services: Services,
    ) -> io::Result<Self> {
        let tls = match config.security {
            Security::Plain => None,
            Security::Tls(certificates) => {
                let tls =
                    tcp_server_config(config.tls(), certificates).map_err(io::Error::other)?;
                Some(Acceptors::new(&tls))
            }
        };
        let address = socket.local_addr()?;
        socket.set_nonblocking(true)?;
        rustix::net::listen(&socket, BACKLOG)?;
        let runtime = (config.threads > 0).then(|| {
            Builder::new_multi_thread()
                .worker_threads(config.threads)
                .thread_name("etcd-api")
                .enable_all()
                .build()
        });
        let runtime = runtime.transpose()?;
        let handle = runtime.as_ref().map_or_else(Handle::current, |it| it.handle().clone());
        let (services, tasks) = services.for_runtime(&handle);
        // So that the metrics exist before the first call.
        services.method_counters(routes::PATHS);
        let port = Arc::new(Port {
            calls: ByIdentity::new(CALLS_MAX),
            refusal_log: LogLimit::default(),
            stopping: watch::Sender::new(false),
            config,
            services,
        });
        let accepting = handle.spawn(accept(socket, tls, Arc::clone(&port)));
        tracing::info!(target: TARGET, %address, security = ?port.config.security, "listening for clients of etcd");
        Ok(Self { address, port, accepting, runtime, _tasks: tasks })
    }

    /// The address at which it listens.
    #[must_use]
    pub const fn address(&self) -> SocketAddr {
        self.address
    }

    /// Ends the streams, responds to the other calls, and closes the port, after `grace` at the latest.
    pub async fn shutdown(self, grace: Duration) {
        self.port.stopping.send_replace(true);
        let ended = async {
            self.port.stopping.closed().await;
            self.port.services.until_withdrawn().await;
        };
        if timeout(grace, ended).await.is_err() {
            tracing::debug!(target: TARGET, "closing connections of etcd's clients with calls in progress");
        }
    }
}

impl Drop for EtcdApi {
    fn drop(&mut self) {
        self.accepting.abort();
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

async fn accept(socket: TcpListener, tls: Option<Acceptors>, port: Arc<Port>) {
    let socket = match tokio::net::TcpListener::from_std(socket) {
        Ok(socket) => socket,
        Err(error) => {
            return tracing::error!(target: TARGET, %error, "cannot serve clients of etcd");
        }
    };
    let (mut stopping, mut connections) = (port.stopping.subscribe(), JoinSet::new());
    loop {
        let accepted = tokio::select! {
            biased;
            _ = stopping.changed() => break,
            accepted = socket.accept() => accepted,
        };
        while connections.try_join_next().is_some() {}
        match accepted {
            Ok((_, from)) if connections.len() >= port.config.clients.connections_max => {
                connection::log_refusal(&port, from, &"limit_connections is reached");
            }
            Ok((stream, from)) => {
                connections.spawn(connection::serve(stream, from, tls.clone(), Arc::clone(&port)));
            }
            Err(error) => {
                tracing::warn!(target: TARGET, %error, "cannot accept a connection of a client of etcd");
                sleep(ACCEPT_PAUSE).await;
            }
        }
    }
    drop((socket, stopping));
    while connections.join_next().await.is_some() {}
}
