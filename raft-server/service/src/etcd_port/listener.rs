//! Opens and closes the port.

use std::io;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use raft_inline_tasks::{allow_inline_polls, inline};
use raft_server_port::Admission;
use raft_server_port::budgets::ByIdentity;
use raft_transport_quic::LogLimit;
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::config::{EtcdApiConfig, Security};
use super::connection::{self, Acceptors};
use super::peer::Port;
use super::routes;
use super::socket::Socket;
use crate::service::{ServiceTasks, Services};

/// The name by which log filters select this file.
const TARGET: &str = "raft_server::kv::etcd_api::listener";

/// Calls of one identity that are in progress, streams included.
const CALLS_MAX: usize = 100_000;
/// The pause when the process is out of file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// The open port for clients of etcd. Dropping it closes the port and every connection at once;
/// [`EtcdApi::shutdown`] responds to the calls in progress first.
#[derive(Debug)]
pub struct EtcdApi {
    address: SocketAddr,
    port: Arc<Port>,
    accepting: JoinSet<()>,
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
        let has_tls = config.security != Security::Plain;
        Self::start_at(vec![Socket::tcp(socket, has_tls)?], config, services)
    }

    /// Serves the clients of several sockets, which share the limits.
    ///
    /// # Errors
    /// As [`EtcdApi::start`], and when a socket has TLS although the security is [`Security::Plain`].
    ///
    /// # Panics
    /// Outside of a Tokio runtime.
    pub fn start_at(
        sockets: Vec<Socket>,
        config: EtcdApiConfig,
        services: Services,
    ) -> io::Result<Self> {
        let tls = match config.security {
            Security::Plain if sockets.iter().any(Socket::has_tls) => {
                return Err(io::Error::other("a socket has TLS, and the port has none"));
            }
            Security::Plain => None,
            Security::Tls(certificates) => {
                let acceptors = Acceptors::new(certificates);
                acceptors.ready(&config)?;
                Some(acceptors)
            }
            other => return Err(io::Error::other(format!("the port does not support {other}"))),
        };
        let address = sockets.iter().find_map(Socket::tcp_address);
        let address = address.unwrap_or_else(|| (Ipv4Addr::UNSPECIFIED, 0).into());
        let runtime = (config.threads > 0).then(|| {
            allow_inline_polls(&mut Builder::new_multi_thread())
                .worker_threads(config.threads)
                .thread_name("etcd-api")
                .enable_all()
                .build()
        });
        let runtime = runtime.transpose()?;
        let handle = runtime.as_ref().map_or_else(Handle::current, |it| it.handle().clone());
        let (services, tasks) = services.for_runtime(&handle);
        // So that the metrics exist before the first call.
        services.parts.replica.method_counters(routes::PATHS);
        let port = Arc::new(Port {
            admission: Admission::new(
                services.parts.node.clone(),
                config.clients.members.keys().copied(),
            ),
            calls: ByIdentity::new(CALLS_MAX),
            refusal_log: LogLimit::default(),
            stopping: watch::Sender::new(false),
            config,
            services: services.parts,
        });
        let places = port.config.clients.connections_max.min(Semaphore::MAX_PERMITS);
        let (places, mut accepting) = (Arc::new(Semaphore::new(places)), JoinSet::new());
        for socket in sockets {
            let tls = tls.clone().filter(|_| socket.has_tls());
            let security = if socket.has_tls() { port.config.security } else { Security::Plain };
            tracing::info!(target: TARGET, address = %socket, %security, "listening for clients of etcd");
            accepting
                .spawn_on(accept(socket, tls, Arc::clone(&places), Arc::clone(&port)), &handle);
        }
        Ok(Self { address, port, accepting, runtime, _tasks: tasks })
    }

    /// The address of its first TCP socket; `0.0.0.0:0` if it has only Unix sockets.
    #[must_use]
    pub const fn address(&self) -> SocketAddr {
        self.address
    }

    /// Ends the streams, responds to the other calls, and closes the port, after `grace` at the latest.
    pub async fn shutdown(self, grace: Duration) {
        self.port.stopping.send_replace(true);
        let ended = async {
            self.port.stopping.closed().await;
            self.port.services.locks.until_withdrawn().await;
        };
        if timeout(grace, ended).await.is_err() {
            tracing::debug!(target: TARGET, "closing connections of etcd's clients with calls in progress");
        }
    }
}

impl Drop for EtcdApi {
    fn drop(&mut self) {
        self.accepting.abort_all();
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

/// Each connection takes one of the `places`.
async fn accept(socket: Socket, tls: Option<Acceptors>, places: Arc<Semaphore>, port: Arc<Port>) {
    let accepts_plain = socket.accepts_both();
    let socket = match socket.register() {
        Ok(socket) => socket,
        Err(error) => {
            return tracing::error!(target: TARGET, %error, "cannot serve clients of etcd");
        }
    };
    let (mut stopping, mut connections) = (port.stopping.subscribe(), JoinSet::new());
    loop {
        let accepted = tokio::select! {
            biased;
            () = stopping.wait_for(|stops| *stops).map(drop) => break,
            accepted = socket.accept() => accepted,
        };
        while connections.try_join_next().is_some() {}
        let (stream, from) = match accepted {
            Ok(accepted) => accepted,
            Err(error) => {
                tracing::warn!(target: TARGET, %error, "cannot accept a connection of a client of etcd");
                sleep(ACCEPT_PAUSE).await;
                continue;
            }
        };
        let Ok(place) = Arc::clone(&places).try_acquire_owned() else {
            connection::log_refusal(&port, from, &"limit_connections is reached");
            continue;
        };
        let tls = (tls.clone(), accepts_plain);
        let served = connection::serve_accepted((stream, from), tls, Arc::clone(&port));
        connections.spawn(inline(served.map(move |()| drop(place))));
    }
    drop((socket, stopping));
    while connections.join_next().await.is_some() {}
}
