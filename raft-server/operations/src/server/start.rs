//! Starts a node: the HTTP port first, then the data, the transport, the node and the client port.

use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::time::Instant;

use raft_core::{Identity, NodeId};
use raft_server_node::{NodeBuilder, NodeHandle, Origin};
use raft_server_port::{ClientApiMonitor, MemberAddresses, PortConfig};
use raft_server_protocol::space::SpaceMonitor;
use raft_storage::data_directory::{HeldDirectory, shown};
use raft_transport_quic::UdpNetwork;
use raft_transport_quic::tls::{TcpCertificate, TlsIdentity};
use tokio::task::JoinSet;

use super::console::NodeConsole;
use super::directory::{Prepared, within};
use super::early_probes::answer_probes_of_clients;
use super::node_start::{
    Connect, configure, load_certificate, quic_config, random_seed, start_node,
};
use super::run::{Http, Running};
use super::{insights, joining, repair, tcp_fallback};
use crate::certificates::{PortCertificate, administrator};
use crate::config::Config;
use crate::http::{About, HostGuard, HttpPort, RoundTrips, StartedNode, Watched, record_history};
use crate::overview::{EventRing, Observed, RecentPoints};
use crate::process::exit::{Exit, Failure};
use crate::process::signals::Signals;
use crate::telemetry::LogLevel;

/// The name by which log filters select these lines.
const TARGET: &str = "raft_server::server::start";

/// What a node uses in place of the defaults.
#[derive(Default)]
#[expect(missing_debug_implementations, reason = "it has a function")]
pub struct Surroundings {
    /// The filter of the log. With it, clients may change the filter and read the overview.
    pub log_level: Option<Arc<LogLevel>>,
    /// In place of the certificate in the configuration.
    pub tls: Option<TlsIdentity>,
    /// The certificate of a further port.
    pub port_certificate: Option<PortCertificate>,
    /// In place of the free space of the data directory's disk.
    pub space: Option<Arc<SpaceMonitor>>,
    /// The network of the ports.
    pub network: UdpNetwork,
    /// In place of QUIC between the nodes.
    pub transport: Option<Connect>,
    /// In place of a random seed for elections.
    pub seed: Option<u64>,
    /// Tasks that end with the node.
    pub tasks: JoinSet<()>,
}

/// The open ports of a program, the address and the counters of its client port, and its state machine.
pub type OpenPorts<P> = (P, Option<SocketAddr>, ClientApiMonitor, Arc<dyn Observed>);

/// Starts a node. `open_data` supplies the stores and the state machine, and passes an `M` on to `open_ports`.
pub async fn start<M, P>(
    config: &Config,
    surroundings: Surroundings,
    open_data: impl Future<Output = Result<(Prepared, M), Failure>>,
    open_ports: impl FnOnce(PortConfig, &NodeHandle, M, &StartedNode) -> Result<OpenPorts<P>, Failure>,
) -> Result<(Running, P), Failure> {
    let Surroundings {
        log_level,
        tls,
        port_certificate,
        space,
        network,
        transport,
        seed,
        mut tasks,
    } = surroundings;
    let tls = tls.map_or_else(|| load_certificate(config, &mut tasks), Ok)?;
    let watched = Arc::<OnceLock<Watched>>::default();
    let http = serve_http(config, &tls, port_certificate.as_ref(), &watched).await?;
    let mut early_probes = answer_probes_of_clients(config, &tls, port_certificate.as_ref());
    let (Prepared { identity, builder, directory }, machine) = open_data.await?;
    let held = directory.as_ref().map(|it| it.held.clone());
    let config = &held.as_ref().map_or_else(|| config.clone(), |held| within(config, held));

    let mut quic = quic_config(config, identity, &tls);
    quic.network = tcp_fallback::network_at(quic.listen, &network, config);
    quic.bootstrap_fingerprint = directory.as_ref().and_then(|it| it.record.fingerprint());
    let origin = directory.as_ref().and_then(|it| it.record.origin).map(Origin);
    let builder = origin.into_iter().fold(builder, NodeBuilder::recovered_as);
    let builder = configure(builder, config, identity, seed.unwrap_or_else(random_seed))?;
    let question = config.exits_if_left_behind.then(|| joining::question_of(&quic));
    let repaired =
        config.self_repair.and(directory.as_ref()).map(|it| (Box::new(config.clone()), it.kind));
    let started = start_node(builder, config, quic, transport).await;
    let (node, transport) = started
        .map_err(|it| repair::restart_after_damage(repaired.as_ref().map(|it| &*it.0), it))?;
    let events = EventRing::follow(&node, config.node);
    let space = space.unwrap_or_else(|| watch_space(config, &mut tasks));
    insights::add(&node, config, &space);

    let mut api = client_api(config, tls.clone(), Arc::clone(&space));
    api.network = tcp_fallback::network_at(api.listen, &network, config);
    if let Some(log_level) = log_level {
        api.console = Some(Arc::new(NodeConsole::new(&watched, log_level)));
    }
    early_probes.shutdown().await;
    let (ports, client, clients, services) = match open_ports(api, &node, machine, &watched) {
        Ok(ports) => ports,
        Err(failure) => {
            node.shutdown().await;
            return Err(failure);
        }
    };
    insights::add_program(&node, &tls, &services);

    let peer = transport.as_ref().map_or(config.listen.peer, |it| it.local_addr());
    log_start(config, identity, peer, client, http.as_ref());
    if let (Some(directory), Some(transport)) = (directory, &transport) {
        directory.log_first_steps(config);
        directory.keep_current(config, (&node, transport), client, &mut tasks);
    }
    // Only this function sets it.
    let _ = watched.set(Watched {
        node: node.clone(),
        transport: transport.clone(),
        space,
        clients,
        services,
        events,
        history: RecentPoints::default(),
        round_trips: RoundTrips::default(),
        about: about(config, identity, held, (tls, port_certificate)),
    });
    let running = Running::new(config, node, watched, tasks);
    let running = Running { client, http, question, repaired, ..running };
    Ok((running, ports))
}

/// As [`start`], for a process that ends at a signal. Returns `None` if one arrives first.
///
/// # Errors
/// Those of [`start`].
pub async fn start_until_signal(
    start: impl Future<Output = Result<Running, Failure>> + Send + 'static,
    signals: &mut Signals,
) -> Result<Option<Running>, Failure> {
    // The recovery of a long log takes minutes and cannot be interrupted. It runs in a task of its
    // own, which ends with the process after the grace period. For the data that is a crash.
    tokio::select! {
        started = tokio::spawn(start) => match started {
            Ok(started) => started.map(Some),
            Err(error) => Err(Failure::new(Exit::Halted, format!("the start failed: {error}"))),
        },
        signal = signals.next() => {
            tracing::info!(target: TARGET, signal, "shutting down during the start");
            Ok(None)
        }
    }
}

/// Serves the HTTP port, if the configuration has one.
async fn serve_http(
    config: &Config,
    tls: &TlsIdentity,
    port_certificate: Option<&PortCertificate>,
    watched: &Arc<OnceLock<Watched>>,
) -> Result<Option<Http>, Failure> {
    let (mut first, mut task) = (None, JoinSet::new());
    for address in &config.listen.http {
        let port =
            HttpPort::bind(*address).await.map_err(|error| Failure::new(Exit::Port, error))?;
        first.get_or_insert_with(|| port.address());
        let guard = address.ip().is_loopback().then(|| HostGuard::new(config, tls.clone()));
        task.spawn(port.serve(Arc::clone(watched), guard));
    }
    if let Some(etcd) = config.etcd.as_ref().filter(|etcd| !etcd.https.is_empty()) {
        for address in &etcd.https {
            let port =
                HttpPort::bind(*address).await.map_err(|error| Failure::new(Exit::Port, error))?;
            first.get_or_insert_with(|| port.address());
            let (own, of_node) = (port_certificate.cloned(), TcpCertificate::from(tls.clone()));
            let (clients, ciphers, watched) =
                (etcd.https_clients, etcd.ciphers.clone(), Arc::clone(watched));
            task.spawn(async move {
                let loaded =
                    if let Some(own) = own { own.until_loaded().await } else { Some(of_node) };
                let Some(certificate) = loaded else { return };
                match certificate.server_config(clients, &ciphers) {
                    // A browser compares the host with the certificate, so this port needs no guard.
                    Ok(server) => port.with_tls(server).serve(watched, None).await,
                    Err(error) => tracing::error!(target: TARGET, %error, "cannot serve HTTPS"),
                }
            });
        }
    }
    let Some(address) = first else { return Ok(None) };
    task.spawn(record_history(Arc::clone(watched)));
    Ok(Some(Http { address, _task: task }))
}

fn log_start(
    config: &Config,
    identity: Identity,
    peer: SocketAddr,
    client: Option<SocketAddr>,
    http: Option<&Http>,
) {
    tracing::info!(
        target: TARGET,
        node = %config.node, cluster = %config.cluster, incarnation = %identity.incarnation,
        %peer,
        client = %client.map_or_else(|| "off".to_owned(), |it| it.to_string()),
        http = %http.map_or_else(|| "off".to_owned(), |http| http.address.to_string()),
        memory_bytes = config.memory.bytes(),
        data = %shown(&config.data_dir).display(), "started"
    );
}

fn about(
    config: &Config,
    identity: Identity,
    held: Option<HeldDirectory>,
    (certificate, etcd_certificate): (TlsIdentity, Option<PortCertificate>),
) -> About {
    let (members, data_dir) = (config.members.clone(), config.data_dir.clone());
    let is_readiness_strict = config.services.is_readiness_strict;
    let started = Instant::now();
    About {
        identity,
        members,
        data_dir,
        held,
        certificate,
        etcd_certificate,
        is_readiness_strict,
        started,
    }
}

/// The monitor of the data directory's disk. Its first sample is taken, so that a node that starts
/// on a full disk refuses writes at once.
fn watch_space(config: &Config, tasks: &mut JoinSet<()>) -> Arc<SpaceMonitor> {
    let data_dir = config.data_dir.clone();
    let monitor = SpaceMonitor::of_file_system(config.storage_reserve_bytes, data_dir);
    if let Err(error) = monitor.sample() {
        tracing::warn!(target: TARGET, %error, "the free space of the disk cannot be read");
    }
    let monitor = Arc::new(monitor);
    tasks.spawn(Arc::clone(&monitor).watch());
    monitor
}

fn client_api(config: &Config, tls: TlsIdentity, space: Arc<SpaceMonitor>) -> PortConfig {
    let listen = config.listen.client.unwrap_or(config.listen.peer);
    let mut api = PortConfig::new(listen, config.cluster, config.node, tls);
    api.is_open = config.listen.client.is_some();
    api.space = Some(space);
    api.administrator = administrator::of(config).to_owned();

    let limits = config.clients;
    for (limit, set) in [
        (&mut api.connections_max, limits.connections_max),
        (&mut api.identity_request_bytes_max, limits.identity_request_bytes_max),
        (&mut api.connection_response_bytes_max, limits.connection_response_bytes_max),
        (&mut api.identity_response_bytes_max, limits.identity_response_bytes_max),
    ] {
        *limit = set.unwrap_or(*limit);
    }
    for member in config.full_members() {
        let addresses = MemberAddresses { peer: member.peer, client: member.client };
        api.members.insert(NodeId(member.id), addresses);
    }
    api
}
