//! Asks the cluster whether damaged data may be set aside.

use std::net::{SocketAddr, TcpListener, UdpSocket};
use std::time::Duration;

use raft_server_node::{HeldDirectory, HistoryId, Node, NodeBuilder, RepairState};
use raft_storage::new_identity;
use raft_transport_quic::UdpNetwork;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use crate::config::Config;
use crate::process::exit::Failure;
use crate::server::failure::stop_failure;
use crate::server::node_start::{
    configure, load_certificate, quic_config, random_seed, start_node,
};
use crate::server::tcp_fallback;

/// The name by which log filters select this file.
const TARGET: &str = "raft_server::server::repair";

/// The time that a stand-in has to reach its peers.
const DIALLING_TIME_MAX: Duration = Duration::from_secs(10);
/// How long the sockets of the stand-in may take to close.
const CLOSING_TIME_MAX: Duration = Duration::from_secs(10);

/// How long a stand-in asks. A leader first listens to the predecessor for ten election timeouts.
pub(super) fn time_max(config: &Config) -> Duration {
    DIALLING_TIME_MAX + config.raft.election_timeout_min * 30
}

/// Returns whether this history has agreed in time. The peer port is free then.
pub(super) async fn ask(config: &Config, history: HistoryId) -> Result<bool, Failure> {
    let had_tcp = TcpListener::bind(config.listen.peer).is_ok();
    let (identity, mut renewal) = (new_identity(config.cluster, config.node), JoinSet::new());
    let mut quic = quic_config(config, identity, &load_certificate(config, &mut renewal)?);
    quic.network = tcp_fallback::network_at(quic.listen, &UdpNetwork::default(), config);
    let builder = configure(Node::builder().stand_in(history), config, identity, random_seed())?;
    let data_dir = HeldDirectory::containing(&config.data_dir);
    let builder = data_dir.into_iter().fold(builder, NodeBuilder::watch_directory);
    let (node, transport) = start_node(builder, config, quic, None).await?;
    let mut status = node.history();
    let asked = async {
        loop {
            let agreed = status.wait_for(|it| it.repair == Some(RepairState::Agreed));
            let _ = timeout(time_max(config), agreed).await;
            let Some(state) = node.history_now().repair.filter(|it| *it != RepairState::Agreed)
            else {
                return node.history_now().repair.is_some();
            };
            tracing::warn!(target: TARGET, "{state}");
            // That needs an operator, whose start tries the data again.
            if !matches!(state, RepairState::Blocked(_)) {
                return false;
            }
        }
    };
    let is_agreed = tokio::select! {
        biased;
        reason = node.stopped() => return Err(stop_failure(&reason)),
        is_agreed = asked => is_agreed,
    };
    node.shutdown().await;
    drop((node, transport));
    until_free(config.listen.peer, had_tcp).await;
    Ok(is_agreed)
}

/// The tasks of a transport end a moment after it. If the port stays in use, the start of the node reports that.
async fn until_free(address: SocketAddr, with_tcp: bool) {
    let deadline = Instant::now() + CLOSING_TIME_MAX;
    let is_free =
        || UdpSocket::bind(address).is_ok() && (!with_tcp || TcpListener::bind(address).is_ok());
    while !is_free() && Instant::now() < deadline {
        sleep(Duration::from_millis(20)).await;
    }
}
