//! `raft-server check --network`: finds out what gets from this machine to the ports of nodes.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use futures_util::future::join_all;
use raft_server_operations::config::Member;
use raft_server_operations::process::exit::{Exit, Failure};
use raft_transport_quic::{Names, PortCheck, TcpFinding, UdpFinding};
use tokio::time::Instant;

use crate::output::print_text;

const LOOKUP_TIME_MAX: Duration = Duration::from_secs(5);

/// Checks the ports of the members for peers and for native clients.
pub(crate) fn of_members(members: &[Member]) -> Result<(), Failure> {
    let mut ports = Vec::new();
    for Member { id, peer, client } in members {
        for (kind, address) in [("peer", peer), ("client", client)] {
            if !address.is_empty() {
                ports.push((format!("node {id}, {kind} port {address}"), address.as_str()));
            }
        }
    }
    run(&ports)
}

pub(crate) fn of_addresses(addresses: &[String]) -> Result<(), Failure> {
    run(&addresses.iter().map(|address| (address.clone(), address.as_str())).collect::<Vec<_>>())
}

/// Prints a line for each port, which has a label and an address. Fails if one is reached by neither protocol.
fn run(ports: &[(String, &str)]) -> Result<(), Failure> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|error| {
        Failure::new(Exit::Failure, format!("cannot start the asynchronous runtime: {error}"))
    })?;
    let results =
        runtime.block_on(join_all(ports.iter().map(|(label, address)| check(label, address))));
    // The lookup of a name cannot be cancelled.
    runtime.shutdown_background();
    results.iter().flat_map(|port| &port.lines).try_for_each(|line| print_text(line))?;
    match results.iter().filter(|port| !port.is_reached).count() {
        0 => Ok(()),
        count => {
            let message = format!("no node responds at {count} of {} ports", ports.len());
            Err(Failure::new(Exit::Failure, message))
        }
    }
}

/// The result for one port.
struct Checked {
    /// One for each address of its host.
    lines: Vec<String>,
    is_reached: bool,
}

async fn check(label: &str, address: &str) -> Checked {
    let resolved = match Names::default().resolve(address, Instant::now() + LOOKUP_TIME_MAX).await {
        Ok(resolved) => resolved,
        Err(reason) => {
            return Checked { lines: vec![format!("{label}: {reason}")], is_reached: false };
        }
    };
    let results = join_all(resolved.iter().map(|remote| PortCheck::of(*remote))).await;
    let is_reached = |it: &PortCheck| it.udp == UdpFinding::Passes || it.tcp == TcpFinding::Passes;
    let line = |(remote, result): (&SocketAddr, &io::Result<PortCheck>)| {
        let text = match result {
            Ok(found) => verdict(found.udp, found.tcp),
            Err(error) => format!("cannot open a socket: {error}"),
        };
        match remote.to_string() {
            remote if remote == address => format!("{label}: {text}"),
            remote => format!("{label} ({remote}): {text}"),
        }
    };
    let lines = resolved.iter().zip(&results).map(line).collect();
    Checked { lines, is_reached: results.iter().flatten().any(is_reached) }
}

fn verdict(udp: UdpFinding, tcp: TcpFinding) -> String {
    const SMALL_MTU: &str =
        "the MTU is too small for UDP (1,228 bytes are needed, with IPv6 1,248)";
    #[expect(clippy::wildcard_enum_match_arm, reason = "the enum is not exhaustive")]
    let of_tcp = match tcp {
        TcpFinding::Passes => "TCP works",
        TcpFinding::NoNode => "TCP is accepted, but not by a node",
        TcpFinding::Refused => "TCP is refused",
        _ => "TCP gets no response",
    };
    match (udp, tcp) {
        (UdpFinding::Passes, _) => format!("UDP works; {of_tcp}"),
        (UdpFinding::SmallMtu, _) => format!("{SMALL_MTU}; {of_tcp}"),
        (_, TcpFinding::Passes) => format!("UDP is blocked; {of_tcp}"),
        (UdpFinding::Refused, _) => format!("the node is stopped: UDP is refused, and {of_tcp}"),
        (_, TcpFinding::Refused) => format!(
            "the node is stopped, or it uses only UDP and that does not get through: UDP gets no response, and {of_tcp}"
        ),
        (_, TcpFinding::NoNode) => format!(
            "the node hangs, or another program has its port: UDP gets no response, and {of_tcp}"
        ),
        _ => {
            "the machine is down, or both protocols are blocked: neither gets a response".to_owned()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A firewall may reject UDP with the message that a system sends for a stopped process.
    #[test]
    fn node_that_responds_over_tcp_is_not_called_stopped() {
        for udp in [UdpFinding::Refused, UdpFinding::Silent] {
            assert_eq!(verdict(udp, TcpFinding::Passes), "UDP is blocked; TCP works");
            assert!(verdict(udp, TcpFinding::Refused).starts_with("the node is stopped"));
        }
    }
}
