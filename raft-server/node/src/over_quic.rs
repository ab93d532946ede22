//! A node with its data in one directory, which reaches its peers over QUIC.

use std::net::SocketAddr;
use std::path::Path;

use raft_core::ports::PeerAddress;
use raft_core::{Membership, Settings};
use raft_storage::{FileLogOptions, FileLogStore, FileSnapshotStore};
use raft_transport_quic::tls::{TlsFiles, TlsIdentity};
use raft_transport_quic::{QuicConfig, QuicTransport, TcpFallback};

use crate::builder::{Node, NodeBuilder};
use crate::error::BoxError;
use crate::snapshots::SnapshotOptions;

impl Node {
    /// A builder that lacks only the state machine. Needs the feature `quic`.
    ///
    /// The certificate names the cluster and the node. The log and the snapshots are files, in `log` and
    /// `snapshots` of `directory`; they are opened and locked now. `founders` are the voters that the cluster
    /// began with, the same at every node and every start. A node that is not among them waits until it is
    /// added. `listen` is bound for UDP and, if it is free, for the fallback to TCP. For `settings` see
    /// [`Node::settings`].
    ///
    /// # Errors
    /// When there is no founder, the certificate is not that of a node, or a file cannot be used.
    pub fn over_quic(
        directory: &Path,
        tls: &TlsFiles,
        listen: SocketAddr,
        founders: impl IntoIterator<Item = PeerAddress>,
        settings: Settings,
    ) -> Result<NodeBuilder, BoxError> {
        let founders: Vec<_> = founders.into_iter().collect();
        if founders.is_empty() {
            return Err("a cluster needs at least one founder".into());
        }
        let certificate = tls.certificate.display();
        let tls = TlsIdentity::load(tls)?;
        let holder = tls.identity();
        let not_a_node = || format!("{certificate} is the certificate of {holder}, not of a node");
        let (cluster, node) = (holder.cluster(), holder.node().ok_or_else(not_a_node)?);
        let (store, identity) = FileLogStore::open_node(
            directory.join("log"),
            cluster,
            node,
            FileLogOptions::default(),
        )?;
        let snapshots = FileSnapshotStore::open(directory.join("snapshots"), identity)?;
        let mut quic = QuicConfig::new(cluster, node, listen, tls);
        quic.incarnation = Some(identity.incarnation);
        quic.network = quic.network.with_tcp_fallback(TcpFallback::On);

        let first = Membership::of_voters(founders.iter().map(|founder| founder.node));
        let builder = Self::builder()
            .identity(identity, settings)
            .peers(founders)
            .store(store)
            .snapshots(SnapshotOptions::new(snapshots))
            .connect(|inbox| Ok(QuicTransport::start(quic, inbox)?));
        Ok(if first.contains(node) { builder.bootstrap(first) } else { builder })
    }
}
