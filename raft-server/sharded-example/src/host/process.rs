//! Starts a host, and serves its client port.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use raft_core::NodeId;
use raft_core::ports::PeerAddress;
use raft_server_groups::GroupHost;
use raft_server_node::BoxError;
use raft_server_operations::HostPorts;
use raft_server_protocol::certificates::node_files;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio::time::timeout;

use super::{requests, shards};
use crate::layout::{HOSTS, Layout};
use crate::output::{READY, say};
use crate::protocol::{Response, receive, send};

/// The distances from the client port.
const OPERATOR_PORT_OFFSET: u16 = 100;
const HTTP_PORT_OFFSET: u16 = 200;
const CONNECTIONS_MAX: usize = 256;
const CLIENT_SILENCE_MAX: Duration = Duration::from_secs(60);

/// Runs until the host fails or the standard input ends. The first start of a founder `creates` its shards.
pub(crate) async fn run(layout: &Layout, node: NodeId, creates: bool) -> Result<(), BoxError> {
    if !HOSTS.contains(&node) {
        return Err(format!("there is no host {node}: choose 1 to {}", HOSTS.len()).into());
    }
    // The input also ends when the parent process is killed. All that was acknowledged is durable.
    std::thread::spawn(|| {
        let _ = io::copy(&mut io::stdin(), &mut io::sink());
        std::process::exit(0);
    });
    let data = layout.directory.join(format!("host-{node}"));
    let tls = node_files(&layout.directory, node);
    let peers = HOSTS.map(|peer| PeerAddress::new(peer, layout.peer_address(peer).to_string()));
    let host = GroupHost::over_quic(&data, &tls, layout.peer_address(node))?
        .peers(peers.into())
        .start()
        .await?;
    let beside =
        |node, offset| SocketAddr::new(layout.ip, layout.client_address(node).port() + offset);
    let _ports = HostPorts::new(&tls, beside(node, OPERATOR_PORT_OFFSET))
        .hosts(HOSTS.map(|it| (it, beside(it, OPERATOR_PORT_OFFSET).to_string())))
        .http(beside(node, HTTP_PORT_OFFSET))
        .open(&host)
        .await?;
    if !creates {
        shards::open(&host).await?;
    } else if shards::missing(&host, node).is_empty() {
        return Err(format!("host {node} has no shard to create: start it without `create`").into());
    } else {
        shards::start(&host, node).await?;
    }
    let listener = TcpListener::bind(layout.client_address(node)).await?;
    say(READY);
    tokio::select! {
        outcome = accept(&listener, &host) => outcome,
        reason = host.stopped() => Err(format!("host {node} has stopped: {reason}").into()),
    }
}

async fn accept(listener: &TcpListener, host: &GroupHost) -> Result<(), BoxError> {
    let permits = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    loop {
        let permit = Arc::clone(&permits).acquire_owned().await?;
        let (stream, host) = (listener.accept().await?.0, host.clone());
        tokio::spawn(async move {
            // An error ends only this connection.
            let _ = serve(stream, &host).await;
            drop(permit);
        });
    }
}

async fn serve(mut stream: TcpStream, host: &GroupHost) -> Result<(), BoxError> {
    loop {
        let request = timeout(CLIENT_SILENCE_MAX, receive(&mut stream)).await??;
        let response = requests::respond(host, request).await;
        let response = response.unwrap_or_else(|error| Response::Failed(error.to_string()));
        timeout(CLIENT_SILENCE_MAX, send(&mut stream, &response)).await??;
    }
}
