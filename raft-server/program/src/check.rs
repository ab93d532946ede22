//! `raft-server check`: finds what a start would refuse, and starts nothing.

use std::io::ErrorKind;
use std::net::{SocketAddr, TcpListener, ToSocketAddrs, UdpSocket};
use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use clap::Args;
use raft_server_operations::certificates::{TrustFiles, identity};
use raft_server_operations::config::{Config, Warning};
use raft_server_operations::process::exit::{Exit, Failure};
use raft_server_operations::server;
use raft_server_operations::server::{Storage, start_conditions};
use raft_server_operations::terminal::stderr::lines;
use raft_storage::data_directory::wait_until_unlocked;
use raft_transport_quic::tls::TlsFiles;

use crate::config_args::ConfigArgs;
use crate::product::Product;
use crate::{check_access, check_files, check_network};

/// The configuration of this machine, or the files of several.
#[derive(Args, Debug)]
pub(crate) struct CheckArgs {
    /// Configurations to compare, or directories with node.toml and client.toml in them or one level below, as
    /// `init` writes them. The disk and the ports of this machine are not checked then
    #[arg(value_name = "PATH", conflicts_with = "config")]
    paths: Vec<PathBuf>,
    /// Also find out whether UDP and TCP get from this machine to the ports of all members. With addresses, check only
    /// those, without a configuration
    #[arg(long, value_name = "HOST:PORT", num_args = 0.., conflicts_with = "paths")]
    network: Option<Vec<String>>,
    #[command(flatten)]
    of_one: ConfigArgs,
}

/// Checks one node or compares several. `variables` are those that have values for settings.
pub(crate) fn run<P: Product>(
    product: &P,
    args: CheckArgs,
    variables: &[String],
) -> Result<(), Failure> {
    if let Some(addresses) = args.network.as_ref().filter(|addresses| !addresses.is_empty()) {
        return check_network::of_addresses(addresses);
    }
    let mut members = None;
    let verdict = if args.paths.is_empty() {
        let (config, warnings) = args.of_one.load(P::Storage::KIND)?;
        product.check_own_settings(&config)?;
        members = args.network.map(|_| config.members.clone());
        check_node(product, config, warnings)?
    } else {
        check_files::run(product, &args.paths, &args.of_one.settings)?
    };
    if !variables.is_empty() {
        lines(format_args!(
            "values of the environment override the file: {}",
            variables.join(", ")
        ));
    }
    lines(verdict);
    members.map_or(Ok(()), |members| check_network::of_members(&members))
}

/// Checks settings, certificates and the data directory, and prints the warnings that a start would log.
fn check_node<P: Product>(
    product: &P,
    config: Config,
    warnings: Vec<Warning>,
) -> Result<String, Failure> {
    for warning in &warnings {
        lines(format_args!("warning: {warning}"));
    }
    if let Some(warning) = config.tls.as_ref().and_then(TlsFiles::key_warning) {
        lines(format_args!("warning: {warning}"));
    }
    for warning in start_conditions::warnings(&config) {
        lines(format_args!("warning: {warning}"));
    }
    let loader = identity::load(&config).map_err(|error| Failure::new(Exit::Config, error))?;
    if let Some((loader, trust)) = loader.zip(TrustFiles::of(&config)) {
        let certificate = loader.identity();
        let expiry = certificate.expiry_warning(SystemTime::now());
        let host = check_files::etcd_host_warning(&config);
        let of_one = [certificate.usage_warning(), expiry, host].into_iter().flatten();
        let of_one = of_one.chain(certificate.revocation_warnings());
        let of_peers = identity::warnings(&config, certificate);
        for warning in of_one.chain(of_peers).chain(trust.read().dependent_authorities()) {
            lines(format_args!("warning: {warning}"));
        }
    }
    for warning in P::CHECK_ETCD_FILES(&config)? {
        lines(format_args!("warning: {warning}"));
    }
    if let Some(limits) = product.lower_limits(&config) {
        lines(format_args!("note: {limits}"));
    }
    for note in check_access::notes(&config) {
        lines(format_args!("note: {note}"));
    }
    server::check_data(&config, product.storage())?;
    for warning in port_warnings(&config).into_iter().chain(host_warning(&config)) {
        lines(format_args!("warning: {warning}"));
    }
    server::check_bootstrap(&config)?;
    if let Some(warning) = server::bootstrap_warning(&config) {
        lines(format_args!("warning: {warning}"));
    }
    Ok(format!(
        "the configuration of node {} of cluster {} is valid: {} members, data in {}",
        config.node,
        config.cluster,
        config.members.len(),
        config.data_dir.display()
    ))
}

/// A warning if the other nodes look for this one on another machine. A node that binds all addresses starts there.
fn host_warning(config: &Config) -> Option<String> {
    let peer = &config.members.iter().find(|member| member.id == config.node.get())?.peer;
    let is_local = |address: SocketAddr| {
        // `port_warnings` covers the address that the node binds.
        address.ip() == config.listen.peer.ip() || UdpSocket::bind((address.ip(), 0)).is_ok()
    };
    let reason = match peer.to_socket_addrs().map(|mut addresses| addresses.any(is_local)) {
        Ok(true) => return None,
        Ok(false) => "which is right only behind NAT".to_owned(),
        Err(error) => format!("as far as it is known here: {error}"),
    };
    Some(format!(
        "the peer address {peer} of node {} is no address of this machine, {reason}",
        config.node
    ))
}

/// The ports that cannot be bound now. No error: the configuration may be one of another machine.
fn port_warnings(config: &Config) -> Vec<String> {
    let udp = |address: SocketAddr| ("UDP", address, UdpSocket::bind(address).err());
    let tcp = |address: SocketAddr| ("TCP", address, TcpListener::bind(address).err());
    let listen = &config.listen;
    let ports = [Some(udp(listen.peer)), listen.client.map(udp)];
    let log = config.data_dir.join(server::LOG_DIRECTORY);
    let node_runs = || !wait_until_unlocked(&log, Duration::from_millis(100));
    let warning = |(protocol, address, error): (&str, SocketAddr, Option<std::io::Error>)| {
        let error = error?;
        if error.kind() == ErrorKind::AddrInUse && node_runs() {
            return None;
        }
        Some(format!("{protocol} {address} cannot be bound, so that a start here fails: {error}"))
    };
    let http = listen.http.iter().copied().map(tcp);
    ports.into_iter().flatten().chain(http).filter_map(warning).collect()
}
