//! How the ports for peers and for native clients use TCP.

use std::net::SocketAddr;

use raft_transport_quic::{TcpFallback, UdpNetwork};

use crate::config::{Config, EtcdListener};

/// The name by which log filters select this file.
const TARGET: &str = "raft_server::server::tcp_fallback";

/// The network for the port at this address.
pub fn network_at(address: SocketAddr, network: &UdpNetwork, config: &Config) -> UdpNetwork {
    let network = network.clone();
    if !config.listen.tcp_fallback {
        return network.with_tcp_fallback(TcpFallback::Off);
    }
    // The port for clients of etcd is bound later, and must be free then.
    let listeners = config.etcd.iter().flat_map(|etcd| &etcd.listeners);
    if listeners.filter_map(EtcdListener::tcp_address).any(|etcd| overlap(etcd, address)) {
        tracing::warn!(
            target: TARGET, "TCP {address} is for clients of etcd, so this port is reached over UDP only"
        );
        return network.with_tcp_fallback(TcpFallback::DialOnly);
    }
    network.with_tcp_fallback(TcpFallback::On)
}

/// Whether a socket at one address may keep another socket from being bound.
fn overlap(one: SocketAddr, other: SocketAddr) -> bool {
    let [first, second] = [one, other].map(|address| address.ip().to_canonical());
    let is_same_host = first == second || first.is_unspecified() || second.is_unspecified();
    one.port() == other.port() && one.port() != 0 && is_same_host
}
