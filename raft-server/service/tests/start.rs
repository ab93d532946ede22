//! Starts a node in this process as the program does, with its peers in memory.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::sync::Arc;

use raft_core::{GroupId, Identity, Incarnation, NodeId};
use raft_server_daemon::Environment;
use raft_server_daemon::config::{Config, Member, with_defaults};
use raft_server_fixtures::tls::{CLUSTER, Issuer};
use raft_server_service::native_port::ClientApiConfig;
use raft_transport_mem::Hub;

pub(crate) const INCARNATION: Incarnation = Incarnation(1 << 40);

pub(crate) const fn identity(node: u64) -> Identity {
    Identity { cluster: CLUSTER, group: GroupId(0), node: NodeId(node), incarnation: INCARNATION }
}

/// The configuration of one of the nodes 1 to `nodes`. The system chooses its port for clients.
pub(crate) fn config(node: u64, nodes: u64, directory: &Path) -> Config {
    let member =
        |id| Member { id, peer: format!("127.0.0.1:{id}"), client: format!("127.0.0.2:{id}") };
    let members = (1..=nodes).map(member).collect();
    let mut config = with_defaults(CLUSTER, NodeId(node), members, directory).unwrap();
    config.listen.client = Some(SocketAddr::from((Ipv4Addr::LOCALHOST, 0)));
    config
}

/// The environment of a node, without its data. Its port knows no addresses of members.
pub(crate) fn environment(
    (issuer, hub): (&Issuer, &Hub),
    node: u64,
    configure: impl FnOnce(&mut ClientApiConfig) + Send + 'static,
) -> Environment {
    let (mut environment, hub) = (Environment::default(), hub.clone());
    environment.tls = Some(issuer.node(node));
    environment.seed = Some(node);
    environment.transport = Some(Box::new(move |inbox| Arc::new(hub.join(NodeId(node), inbox))));
    environment.adjust_port = Some(Box::new(|port| {
        port.members.clear();
        configure(port);
    }));
    environment
}
