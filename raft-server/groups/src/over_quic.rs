//! A host with its data in one directory, which reaches its peers over QUIC.

use std::net::SocketAddr;
use std::path::Path;

use raft_server_node::BoxError;
use raft_storage::{FileLogOptions, FileLogStore, FileSnapshotStores};
use raft_transport_quic::tls::{TlsFiles, TlsIdentity};
use raft_transport_quic::{QuicConfig, QuicTransport, TcpFallback};

use crate::builder::GroupHostBuilder;
use crate::host::GroupHost;

/// The messages that may wait for one peer: a heartbeat and an append of each of many groups.
const QUEUE_MESSAGES_MAX: usize = 1 << 17;

impl GroupHost {
    /// A builder that lacks only the [peers](GroupHostBuilder::peers). Needs the feature `quic`.
    ///
    /// The certificate names the cluster and the node. The log and the snapshots are files, in `log` and `snapshots` of
    /// `directory`; they are opened and locked now. `listen` is bound for UDP and, if it is free, for the fallback to TCP.
    ///
    /// # Errors
    /// When the certificate is not that of a node, or a file cannot be used.
    pub fn over_quic(
        directory: &Path,
        tls: &TlsFiles,
        listen: SocketAddr,
    ) -> Result<GroupHostBuilder, BoxError> {
        let certificate = tls.certificate.display();
        let tls = TlsIdentity::load(tls)?;
        let holder = tls.identity();
        let not_a_node = || format!("{certificate} is the certificate of {holder}, not of a node");
        let (cluster, node) = (holder.cluster(), holder.node().ok_or_else(not_a_node)?);
        let options = FileLogOptions::default();
        let (store, identity) =
            FileLogStore::open_host(directory.join("log"), cluster, node, options)?;
        let snapshots = FileSnapshotStores::open(directory.join("snapshots"), identity)?;
        let mut quic = QuicConfig::new(cluster, node, listen, tls);
        quic.network = quic.network.with_tcp_fallback(TcpFallback::On);
        quic.queue_messages_max = QUEUE_MESSAGES_MAX;
        let builder = Self::builder(identity).store(store).snapshots(snapshots);
        Ok(builder.connect(|inbox| Ok(QuicTransport::start(quic, inbox)?)))
    }
}
